"""Real disks that become full.  Commits may be refused, but not after their vote; storages must
keep running, and the pack that the refusal advises must work.  These operations need root."""
import os
import shutil
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import cache
from pathlib import Path
from typing import Any

from ZODB.Connection import TransactionMetaData
from ZODB.utils import load_current, z64

from ....client.exception import ClusterFull
from ....local.process import poll
from ....protocol.limits import MiB
from ...full_disk import SmallDisk
from ..life import Life, operation
from ..model import Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .history import pack_site
from .partial import back_to_ok, check_latest, new_backup, nightly

LARGE = 4096 * MiB              # no warning of low space; only what is written takes memory
DATA = 40 * MiB                 # of the current records in `outgrow_disk`


@cache
def _may_mount() -> bool:
    return os.geteuid() == 0 and not subprocess.run(['unshare', '--mount', 'true']).returncode


def _move(site: Site, directories: list[Path]) -> None:
    cluster = site.cluster
    cluster.terminate()
    for place, (storage, directory) in enumerate(zip(cluster.storages, directories)):
        database = cluster.databases[place]
        for path in list(database.parent.glob(database.name + '*')):
            shutil.move(path, directory)
        database = cluster.databases[place] = directory / database.name
        if directory != cluster.directory:      # a path in /dev/shm would get a smaller reserve
            database = database.relative_to(cluster.directory)
        storage.arguments[storage.arguments.index('--database') + 1] = database
    site.start()


@contextmanager
def _own_disks(site: Site) -> Iterator[list[SmallDisk]]:
    """Move each storage to a disk of its own, and back."""
    home = site.cluster.directory
    directories = [home / (storage.name + '.disk') for storage in site.cluster.storages]
    with ExitStack() as stack:
        disks = [stack.enter_context(closing(SmallDisk(path, LARGE))) for path in directories]
        _move(site, directories)
        yield disks
        site.cluster.check()
        _move(site, [home] * len(disks))


def _leave(disk: SmallDisk, free: int) -> None:
    """Leave so many bytes, as if another program had taken the rest."""
    def shrink() -> bool:               # it fails if the storage has just written more
        size = shutil.disk_usage(disk.folder).used + free
        return not subprocess.run(['mount', '-o', 'remount,size=%d' % size, disk.folder],
                                  capture_output=True).returncode
    assert poll(shrink, DEADLINE)


@operation(1, when=lambda life: _may_mount(), then='compare_copies back_up undo')
def fill_disks(life: Life) -> None:
    """Fill some disks of the live site after a vote, and again once the reserve has given way."""
    site = life.live
    with back_to_ok(life), _own_disks(site) as disks:
        chosen = life.rnd.sample(disks, life.rnd.randint(1, len(disks)))

        def fill() -> None:
            for disk in chosen:
                _leave(disk, 0)

        def upload(request: Request) -> None:
            request.upload()
            request.join('~', tpc_vote=fill)
        life.serve(upload)
        fill()
        for request in life.rnd.sample([Request.add, Request.delete, Request.upload], 3):
            try:
                life.serve(request)
            except ClusterFull as error:
                life.say(str(error))
                if len(chosen) <= site.cluster.replicas:
                    raise Violation('refused', 'another copy has space: %s' % error)
        if life.rnd.random() < .4:      # it first waits for the full storage: see FILL_STUCK
            pack_site(life, site, site.head)
        backup = new_backup(life)
        life.must('neobackup', *nightly(site, backup))
        check_latest(life, backup, site.head)
        for disk in chosen:
            disk.resize(LARGE)
        site.wait()
        life.serve(Request.add)


class _Records:
    """Objects of one size, too many for the model.  `current` has their data and their tids."""

    def __init__(self, life: Life, storage: Any, size: int) -> None:
        self._rnd = life.rnd
        self._storage = storage
        self._size = size
        self.current = {storage.new_oid(): (b'', z64) for _ in range(DATA // size)}
        self._pending: list[bytes] = []

    def rewrite(self, share: float, after_vote: Callable[[], object] = bool) -> None:
        """Commit this share of the objects, going through all of them in random order."""
        count = 1 + int(share * len(self.current))
        if len(self._pending) < count:
            self._pending = self._rnd.sample(list(self.current), len(self.current))
        records = {oid: self._rnd.randbytes(self._size) for oid in self._pending[:count]}
        del self._pending[:count]
        transaction = TransactionMetaData()
        self._storage.tpc_begin(transaction)
        try:
            for oid, data in records.items():
                self._storage.store(oid, self.current[oid][1], data, '', transaction)
            self._storage.tpc_vote(transaction)
        except ClusterFull:
            self._storage.tpc_abort(transaction)
            raise
        after_vote()
        tid = self._storage.tpc_finish(transaction)
        self.current.update({oid: (data, tid) for oid, data in records.items()})

    def check(self, site: Site) -> None:
        written = [oid for oid, (data, _) in self.current.items() if data]
        with closing(site.client(read_only=True)) as storage:
            for oid in self._rnd.sample(written, min(500, len(written))):
                if load_current(storage, oid) != self.current[oid]:
                    raise Violation('lost', '%s has another record of 0x%s' % (site, oid.hex()))


@operation(.3, when=lambda life: _may_mount())
def outgrow_disk(life: Life) -> None:
    """Rewrite the objects of a third database, which has one storage, until its disk is full."""
    size = life.rnd.choice([1000, 1000, 20_000, 300_000])
    life.say('records of %d bytes' % size)
    with ExitStack() as stack:
        site = Site(life.unique('archive'), life.directory, life.clock)
        stack.callback(site.close)
        disk, = stack.enter_context(_own_disks(site))
        records = _Records(life, stack.enter_context(closing(site.client())), size)
        _leave(disk, life.rnd.randint(3 * DATA, 5 * DATA))
        try:
            while True:
                records.rewrite(.005)
        except ClusterFull as error:
            life.say(str(error))
        if life.rnd.random() < .4:
            life.say('the disk is enlarged, and filled after the vote of a large transaction')
            disk.resize(LARGE)
            records.rewrite(.25, after_vote=lambda: _leave(disk, 0))
        pack = life.start('neoctl', '-a', site.cluster.admin_port, 'pack', '--no-gc', '-y')
        poll(lambda: site.cluster.check() or not pack.runs, 2 * DEADLINE, .1)
        if pack.wait():
            raise Violation('refused', pack.tail())
        records.check(site)
        disk.resize(LARGE)
        records.rewrite(.005)
    shutil.rmtree(site.cluster.directory)
