"""Remembers that an operator has turned off a policy that is off by default.

`keep-history all` looks like a cluster for which nobody has decided yet, and `neoctl replace-zeo`
gives only that one its own defaults.  Applications may also pack only that one.
"""
from collections.abc import Iterable

from ....cluster.notes.declared import CHOSEN_POLICIES, ChosenPolicy
from ....cluster.table.policies import CHOSEN, COLLECT_EVERY, KEEP_HISTORY
from ....protocol.types import Figure, PolicyStatus
from ...notes import Notes

OFF_BY_DEFAULT = KEEP_HISTORY, COLLECT_EVERY


def remember(notes: Notes, name: str) -> None:
    if name in OFF_BY_DEFAULT:
        notes.put(CHOSEN_POLICIES, *sorted({*notes.read(CHOSEN_POLICIES), ChosenPolicy(name)}))


def is_chosen(notes: Notes, name: str) -> bool:
    return ChosenPolicy(name) in notes.read(CHOSEN_POLICIES)


def marked(notes: Notes, statuses: Iterable[PolicyStatus | None]) -> tuple[PolicyStatus, ...]:
    """Return the statuses, with the figure CHOSEN for each policy that was once turned off."""
    by_name = {status.name: status for status in statuses if status}
    for name in OFF_BY_DEFAULT:
        if is_chosen(notes, name):
            status = by_name.get(name) or PolicyStatus(name, '', '', ())
            by_name[name] = status._replace(figures=(*status.figures, Figure(CHOSEN, None, 1)))
    return tuple(by_name.values())
