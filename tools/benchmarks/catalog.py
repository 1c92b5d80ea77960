"""All benchmarks of tools/bench, by their names on its command line."""
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial

from . import moves, workloads
from .aged import growth
from .content import backups, plone
from .costs import idle
from .costs.servers import ContainedServer
from .editors import turn as editors
from .editors.scenarios import SCENARIOS
from .peers import BenchError
from .restores import turn as restores
from .rounds import Benchmark, Figures, Kind, Shared, Turn, Workload, in_turns
from .server import ThreeServers
from .surroundings import Distant

USUAL = 'server', 'zeo'
BULK_JOBS = ['import', 'restore', 'rebuild']
COPYING_JOBS = [*BULK_JOBS, 'backup', 'check', 'pack']
IDLE = 30                   # seconds


def on_servers(workload: Workload, systems: tuple[str, ...] = USUAL,
               surroundings: Kind | None = None) -> Benchmark:
    """Return a benchmark whose servers and data stay for its neighbours."""
    def turn(kind: Kind, shared: Shared) -> Figures:
        return shared.run(workload, kind)
    return Benchmark(in_turns(turn), systems, surroundings)


def on_plone(workload: Workload) -> Benchmark:
    def turn(kind: Kind, shared: Shared) -> Figures:
        plone.ZOPE.warm_up()        # which may install Plone, so it has no time limit
        return shared.run(workload, kind)
    return Benchmark(in_turns(turn), USUAL, plone.WithSite, is_long=True)


def long(turn: Turn, *systems: str) -> Benchmark:
    """Return a benchmark that starts its own servers in each turn."""
    return Benchmark(in_turns(turn), systems, is_long=True)


def failover(kind: Kind, shared: Shared) -> Figures:
    """Return the longest time between two commits of a client, when a server is killed."""
    if not issubclass(kind, ThreeServers):
        raise BenchError('a failover needs the system `servers`')
    figures = {}
    for title, distance in ('primary, s', 0), ('another server, s', 1):
        with kind(shared.profiler) as peer:
            workloads.create_root(peer)
            victim = (peer.primary() + distance) % peer.machines
            writer, = workloads.ready(peer, 1, 'keep_committing')
            peer.kill(victim)
            writer.say()
            figures[title] = writer.answer()
    return figures


def idle_servers(kinds: Sequence[Kind], shared: Shared) -> list[Figures]:
    """They run side by side, since they hardly disturb each other."""
    with ExitStack() as stack:
        servers = []
        for kind in kinds:
            assert issubclass(kind, ContainedServer)
            servers.append(stack.enter_context(kind()))
        return idle.measure(servers, shared.scale(IDLE))


# Neighbours share their servers.  Reads come first, since each system writes another amount.
BENCHMARKS = {
    'consecutive': on_servers(workloads.consecutive),
    'random': on_servers(workloads.random),
    'random8': on_servers(workloads.random8),
    'pages': on_servers(workloads.pages),
    'cached': on_servers(workloads.cached),
    'prefetch': on_servers(workloads.prefetch),
    'iterate': on_servers(workloads.iterate),
    'commit': on_servers(workloads.commit),
    'counter': on_servers(workloads.counter),
    'commit100': on_servers(workloads.commit100),
    'concurrent': on_servers(workloads.concurrent),
    'large': on_servers(workloads.large),
    'blobs': on_servers(workloads.blobs),
    'beside-blobs': on_servers(workloads.reads_beside_blobs),
    'link-pages': on_servers(workloads.pages, surroundings=Distant),
    'link-commit': on_servers(workloads.commit, surroundings=Distant),
    'link-counter': on_servers(workloads.counter, surroundings=Distant),
    'primary': on_servers(workloads.primary_capacity, ('daemons',)),
    'capacity': on_servers(workloads.storage_capacity, ('storages3', 'storages12')),
    'scattered': on_servers(workloads.scattered_capacity, ('storages3', 'storages12')),
    'plone-pages': on_plone(plone.pages),
    'plone-edits': on_plone(plone.edits),
    'plone-files': on_plone(plone.files),
    'editors': long(partial(editors.turn, 'edits'), *USUAL),
    **{'editors-' + name: long(partial(editors.turn, name), 'servers')
       for name in SCENARIOS if name != 'edits'},
    'bulk': long(partial(growth.turn, BULK_JOBS, 100), 'daemons'),
    'maintenance': long(partial(growth.turn, [*COPYING_JOBS, 'path', 'dangling'], 100), 'daemons'),
    'maintenance-mariadb': long(partial(growth.turn, COPYING_JOBS, 25), 'mariadb'),
    'restores': long(restores.turn, 'server', 'postgresql', 'repozo'),
    'backups': long(backups.turn, 'daemons'),
    **{'move-' + name: long(partial(moves.turn, name), 'server') for name in moves.MOVES},
    'failover': long(failover, 'servers'),
    'idle': Benchmark(idle_servers, ('server',), ContainedServer, is_long=True)}
