"""Lets a site start after all of its servers have got other names (docs/design/addresses.md)."""
from contextlib import suppress
from typing import cast

from ..cluster.nodes.master_list import addresses_in
from ..master.leading.state import State, StateError, Store
from ..runtime.daemon.statefile import SavedState
from .settings import Settings
from .volume import STATE, Volume


def was_renamed(settings: Settings, volume: Volume) -> bool:
    """Return whether the cluster has stored a list of masters, and NEO_MASTERS names none of them.
    As long as it names one, the stored list leads to the site, and stays in force."""
    if settings.own not in settings.masters:    # this server waits to be added
        return False
    stored = _stored_masters(volume)
    return bool(stored) and stored.isdisjoint(settings.masters)


def _stored_masters(volume: Volume) -> set[tuple[str, int]]:
    with suppress(OSError, StateError):         # the master reports that
        saved = SavedState(str(volume.path / STATE))
        if values := saved.load():
            state = State(cast(Store, saved), values.get('cluster'), b'')
            return {*addresses_in(state.in_force), *addresses_in(state.table),
                    *addresses_in(state.agreed)}
    return set()
