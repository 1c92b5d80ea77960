"""Faults while client processes commit.  The next one may strike before the recovery has ended."""
import signal
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from ZODB.utils import u64

from ....cluster.ids import time_of
from ....local.process import Process, poll
from ...daemons import wait_for
from ...network import Host
from ...process.copies import incomplete
from .. import packer
from ..life import Life, operation
from ..load import BUSY, CLIENTS, RELINKING
from ..model import Violation
from ..sites import DEADLINE
from .history import outlive, pack_site

PROCESS_FAULTS = ['kill_daemons', 'stop_daemons', 'freeze_daemons', 'kill_client']
ANOTHER = ' '.join(PROCESS_FAULTS)
# The other machines notice a loss after 5 s, and wait 3 s for it to end.  The rest is for a busy
# machine.
FAILOVER = 20.0
# For each kind of cut: whether the host's outgoing packets are lost, and its incoming ones.
CUTS = {'cut off': (True, True), 'silence': (True, False), 'deafen': (False, True)}


def _choose_daemons(life: Life) -> list[Process]:
    """Return one daemon, those of one machine, several, or all, in random order."""
    cluster, rnd = life.live.cluster, life.rnd
    daemons = rnd.sample(cluster.daemons, len(cluster.daemons))
    number = rnd.randrange(max(len(cluster.master_daemons), len(cluster.storages)))
    machine = cluster.master_daemons[number:number + 1] + cluster.storages[number:number + 1]
    victims: list[Process] = rnd.choices(
        [daemons[:1], machine, daemons[:rnd.randint(2, len(daemons))], daemons], [10, 4, 3, 2])[0]
    life.say(' '.join(victim.name for victim in victims))
    return victims


def _recover(life: Life) -> None:
    if life.rnd.random() < .7 and not life.has_cut_links:
        life.load.await_commits()
    life.pause(1)


@operation(1, load=BUSY, then=ANOTHER)
def kill_daemons(life: Life) -> None:
    victims = _choose_daemons(life)
    life.live.cluster.kill(*victims)
    life.pause(3)
    life.live.cluster.start(victims)
    _recover(life)


@operation(.5, load=BUSY, then=ANOTHER)
def stop_daemons(life: Life) -> None:
    victims = _choose_daemons(life)
    for victim in victims:
        victim.terminate()
    for victim in victims:
        if status := victim.wait():
            raise Violation('crash', '%s exits with %d: %s' % (victim, status, victim.tail(50)))
    life.pause(2)
    life.live.cluster.start(victims)
    _recover(life)


@operation(1, load=BUSY, then=ANOTHER)
def freeze_daemons(life: Life) -> None:
    victims = _choose_daemons(life)
    for victim in victims:
        victim.signal(signal.SIGSTOP)
    life.pause(life.rnd.choice([2, 12]))
    for victim in victims:
        victim.signal(signal.SIGCONT)
    _recover(life)


@operation(.2, load=BUSY)
def kill_client(life: Life) -> None:
    life.load.kill(life.rnd.choice(CLIENTS))
    _recover(life)


def primary_host(life: Life) -> Host:
    cluster = life.live.cluster
    host: Host = cluster.machine(cluster.master_daemons.index(life.live.primary()) + 1)
    return host


@contextmanager
def _cut(life: Life, how: str, hosts: Sequence[Host], others: list[Host]) -> Iterator[None]:
    life.say('%s %s, for %s' % (how, hosts, others))
    outgoing, incoming = CUTS[how]
    links = [(host, other) for host in hosts for other in others]
    life.network.cut([link for link in links if outgoing]
                     + [link[::-1] for link in links if incoming])
    life.has_cut_links = True
    yield
    life.network.cut([])
    life.has_cut_links = False


@contextmanager
def isolated(life: Life, how: str, *hosts: Host) -> Iterator[bool]:
    """Cut these hosts off, and yield whether the others can continue: they need an intact cluster,
    and most machines or half of them with the primary.  Then they must, and these must not."""
    cluster, load = life.live.cluster, life.load
    others_continue = not incomplete(cluster) and (
        len(life.network.hosts) > 2 or primary_host(life) not in hosts)
    inside = [number for number in CLIENTS if cluster.machine(number + 1) in hosts]
    outside = [number for number in CLIENTS if number not in inside]
    with _cut(life, how, hosts, life.network.others(*hosts)):
        if others_continue:
            # The first acknowledgment may have been on its way.
            load.await_commits(2, outside, FAILOVER)
        before = load.counts(inside)
        yield others_continue
        if others_continue:
            load.await_commits(5, outside, FAILOVER)
            if load.counts(inside) != before:
                raise Violation('two halves commit', 'also %s' % list(hosts))


@operation(2, when=lambda life: life.preset.hosts, load=BUSY)
def isolate_host(life: Life) -> None:
    with isolated(life, life.rnd.choice(sorted(CUTS)), life.rnd.choice(life.network.hosts)):
        life.pause(15)
    _recover(life)


@operation(2, when=lambda life: life.preset.hosts, load=BUSY)
def cut_links(life: Life) -> None:
    """Cut the links between one host and some others, often during another fault."""
    rnd = life.rnd
    host = rnd.choice(life.network.hosts)
    others = life.network.others(host)
    others = rnd.sample(others, rnd.randint(1, len(others)))
    with _cut(life, rnd.choice(sorted(CUTS)), [host], others):
        if rnd.random() < .5:
            life.one_of(PROCESS_FAULTS, weighted=True)
        life.pause(25)
    _recover(life)


@operation(.5, load=BUSY, then='finish_request back_up catch_up')
def lose_machines(life: Life) -> None:
    """Lose as many storages as there are replicas, and too many masters for an election.  A forced
    start must keep every acknowledged commit, and refuse a storage that was not lost after all."""
    site, cluster, rnd = life.live, life.live.cluster, life.rnd
    assert cluster.replicas, 'without replicas, a lost storage loses data'
    site.wait()
    life.load.await_commits(rnd.randint(1, 10))
    storages = rnd.sample(cluster.storages, cluster.replicas)
    masters = rnd.sample(cluster.master_daemons, len(cluster.master_daemons) * 2 // 3)
    life.say(' '.join(daemon.name for daemon in storages + masters))
    ids = [site.node_id(storage) for storage in storages]
    cluster.kill()
    for master in masters:
        site.erase(master)
    left = [daemon for daemon in cluster.daemons if daemon not in storages]
    cluster.start(rnd.sample(left, len(left)))
    wait_for(lambda: 'waiting for' in site.ctl('print', 'summary')[0], 'it waits', interval=.1)
    site.force_start()

    late = rnd.choice(storages).start()
    if not late.wait() or 'was force-started without it' not in late.log():
        raise Violation('no refusal', '%s: %s' % (late.name, late.tail()))
    for storage, id in zip(storages, ids):
        spare = site.start_spare(storage, life.unique('spare'))
        site.must('drop', id)
        site.must('add', spare)
    site.must('tweak')
    site.wait()
    life.load.await_commits(seconds=DEADLINE)


def _await_exit(process: Process, seconds: float) -> None:
    poll(lambda: not process.runs, seconds)


@operation(.7, load=RELINKING, then='undo back_up catch_up finish_request')
def pack_under_load(life: Life) -> None:
    """Pack while clients link garbage again.  One packer is killed, and one loses daemons."""
    site, cluster, rnd = life.live, life.live.cluster, life.rnd
    for fault in rnd.sample(['', 'packer', 'daemons'], 3):
        life.load.await_commits(3)
        life.pause(4)
        life.load.packed = site.last_tid()
        process = cluster.process(life.unique('packer'), packer.__name__, cluster.masters,
                                  site.name, time_of(life.load.packed) + 1e-5)
        if fault:
            _await_exit(process, rnd.random() ** 2)
        if fault == 'packer':
            process.kill()
        elif fault == 'daemons':
            cluster.restart(*_choose_daemons(life))
        status = process.wait(2 * DEADLINE)
        life.say('%s -> %d' % (process.name, status))
        if status and not fault:
            raise Violation('crash', process.tail(20))
    site.await_pack()
    life.stop_load()
    outlive(life, site.head)


@operation(0)
def pack_all_garbage(life: Life) -> None:
    """Without holds, a pack leaves what is reachable, and nothing else."""
    site = life.live
    pack_site(life, site, site.head)
    found, position = set(), None
    while not found or position is not None:
        oid, _, _, position = site.db.storage.record_iternext(position)
        found.add(u64(oid))
    if wrong := found ^ site.head.state.keys():
        raise Violation('garbage stays', 'garbage %s, missing %s' % (
            sorted(wrong & found), sorted(wrong - found)))
