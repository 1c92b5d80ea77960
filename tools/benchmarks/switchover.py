"""How long writes pause in `neoctl switchover`, under full load and with all policies on:
`tools/bench --switchover`.  Each writer lists both sites."""
import os
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from typing import Any

import ZODB
from persistent.mapping import PersistentMapping
from transaction.interfaces import TransientError
from ZODB.blob import Blob

from . import launch
from .peers import local_spawn

from neo.client.Storage import Storage
from neo.local.cluster import LocalCluster
from neo.local.process import poll

WRITERS = 4
POLICIES = 'keep-history 0 -y', 'collect-every 1s -y', 'pack-metadata true', 'check-every 1s'


def opened(sites: list[LocalCluster]) -> Any:
    return closing(ZODB.DB(Storage(sites[0].masters, sites[0].name, other_masters=sites[1].masters,
                                   other_name=sites[1].name)))


def write(sites: list[LocalCluster], number: int, stop: Any, longest: Any, counts: Any) -> None:
    """Count up until `stop`, and keep the `longest` time between two commits."""
    with opened(sites) as db:
        last = time.monotonic()
        while not stop.is_set():
            try:
                with db.transaction() as connection:
                    mine = connection.root()[number]
                    mine['count'] += 1
                    mine['garbage'] = Blob(os.urandom(1000)) if mine['count'] % 10 == 0 else None
            except TransientError:
                continue
            now = time.monotonic()
            counts[number] += 1
            longest[number], last = max(longest[number], now - last), now


def neoctl(site: LocalCluster, typed: str) -> None:
    launch.run([sys.executable, '-m', 'neo.scripts.neoctl', '-a', str(site.admin_port),
                *typed.split()], check=True, stdout=subprocess.DEVNULL)


def measure(sites: list[LocalCluster], switches: int, seconds: float) -> dict[str, float]:
    with closing(ZODB.DB(Storage(sites[0].masters, 'paris'))) as db, db.transaction() as connection:
        connection.root().update({number: PersistentMapping(count=0) for number in range(WRITERS)})
    for setting in POLICIES:
        neoctl(sites[0], 'set ' + setting)
    neoctl(sites[1], 'set cluster STARTING_BACKUP')
    poll(lambda: (state := sites[1].describe()).lag and state.lag.transactions == 0
         and state.last_tid, 60)
    context = get_context('fork')
    stop, pauses, commands = context.Event(), [], []
    longest, counts = context.Array('d', WRITERS), context.Array('q', WRITERS)
    writers = [context.Process(target=write, args=(sites, number, stop, longest, counts),
                               daemon=True) for number in range(WRITERS)]
    for writer in writers:
        writer.start()

    def let_all_commit() -> None:
        before = counts[:]
        assert poll(lambda: all(now > then + 1 for now, then in zip(counts[:], before)), 60)
    began = time.monotonic()
    for _ in range(switches):
        let_all_commit()
        time.sleep(seconds)
        longest[:], ordered = [0.0] * WRITERS, time.monotonic()
        neoctl(sites[0], 'switchover')      # the active site, then the standby, and so on
        commands.append(time.monotonic() - ordered)
        let_all_commit()
        pauses.append(max(longest[:]))
    stop.set()
    for writer in writers:
        writer.join(60)
    with opened(sites) as db, db.transaction() as connection:
        stored = sum(connection.root()[number]['count'] for number in range(WRITERS))
    return {'commits/s': sum(counts[:]) / (time.monotonic() - began),
            'pause, median (s)': median(pauses), 'pause, most (s)': max(pauses),
            'command, most (s)': max(commands), 'commits lost': sum(counts[:]) - stored}


def switchover_pause(quick: bool) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as folder, ExitStack() as stack:
        sites = [LocalCluster(Path(folder, name), 1, name=name, spawn=local_spawn())
                 for name in ('paris', 'lyon')]
        for site, other in sites, sites[::-1]:
            site.admin = site.daemon(
                'neoadmin', 'admin', '--bind', site.admin_port, '--upstream-cluster', other.name,
                '--upstream-masters', other.masters)
            stack.enter_context(site)
        return measure(sites, *((2, .5) if quick else (10, 3.0)))
