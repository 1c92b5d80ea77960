"""The systems that tools/bench compares, by their names on its command line."""
from pathlib import Path

from .peers import NEO, ROOT, ZEO, NEOMySQL, RelStoragePostgreSQL, Repozo, ZEOOnAsyncio, of_checkout
from .rounds import Kind
from .server import NEOServer, ThreeServers


class ThreeStorages(NEO):
    name = 'NEO, 3 storages'
    storages = 3
    replicas = 1


class TwelveStorages(ThreeStorages):
    name = 'NEO, 12 storages'
    storages = 12


def _both(name: str, kind: Kind) -> dict[str, Kind]:
    attributes = {'name': kind.name + ', encrypted', 'is_encrypted': True}
    return {name + '-plain': kind, name: type(kind.__name__, (kind,), attributes)}


# In the order of their turns in `--release`: those that are compared are neighbours.
SYSTEMS: dict[str, Kind] = {
    **_both('storages12', TwelveStorages),
    **_both('storages3', ThreeStorages),
    **_both('mariadb', NEOMySQL),
    **_both('daemons', NEO),
    **_both('servers', ThreeServers),
    **_both('server', NEOServer),
    **_both('zeo', ZEO),
    **_both('zeo-asyncio', ZEOOnAsyncio),
    **_both('postgresql', RelStoragePostgreSQL),
    'repozo': Repozo}
_kinds: dict[tuple[str, Path, Kind | None], Kind] = {}


def is_neo(system: str) -> bool:
    return issubclass(SYSTEMS[system], NEO)


def kind_of(system: str, root: Path = ROOT, surroundings: Kind | None = None) -> Kind:
    """Return the same class each time, so that benchmarks share its servers."""
    kind = SYSTEMS[system]
    if root != ROOT and is_neo(system):
        kind = of_checkout(root, kind)
    if surroundings:
        kind = type(kind.__name__, (surroundings, kind), {'name': kind.name})
    return _kinds.setdefault((system, root, surroundings), kind)
