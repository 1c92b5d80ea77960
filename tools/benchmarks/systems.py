"""The systems that tools/bench compares, by their names on its command line."""
from pathlib import Path

from .peers import NEO, ROOT, ZEO, NEOMySQL, Peer, RelStoragePostgreSQL, of_checkout
from .server import NEOServer, ThreeServers

Kind = type[Peer]


def encrypted(kind: Kind) -> Kind:
    return type(kind.__name__, (kind,), {'name': kind.name + ', encrypted', 'is_encrypted': True})


SYSTEMS: dict[str, Kind] = {
    'server': encrypted(NEOServer),
    'servers': encrypted(ThreeServers),
    'zeo': encrypted(ZEO),
    'postgresql': encrypted(RelStoragePostgreSQL),
    'server-plain': NEOServer,
    'servers-plain': ThreeServers,
    'zeo-plain': ZEO,
    'postgresql-plain': RelStoragePostgreSQL,
    # A master, a storage and an admin node, without a backup.
    'daemons': encrypted(NEO),
    'daemons-plain': NEO,
    'mariadb-plain': NEOMySQL}


def is_neo(system: str) -> bool:
    return issubclass(SYSTEMS[system], NEO)


_kinds: dict[tuple[str, Path, Kind | None], Kind] = {}


def kind_of(system: str, root: Path = ROOT, surroundings: Kind | None = None) -> Kind:
    """Return the same class each time, so that benchmarks share its servers."""
    kind = SYSTEMS[system]
    if root != ROOT:
        kind = of_checkout(root, kind)
    if surroundings:
        kind = type(kind.__name__, (surroundings, kind), {})
    return _kinds.setdefault((system, root, surroundings), kind)
