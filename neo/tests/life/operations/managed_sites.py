"""Two sites whose policies are on: drills, the loss of a site, and the loss of a record."""
import re
import shutil
import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from ZODB.FileStorage import FileIterator
from ZODB.serialize import referencesf
from ZODB.utils import u64

from ....cluster.ids import time_of
from ....cluster.monitoring import health
from ....cluster.monitoring.summary import following
from ....local.process import poll
from ..life import Life, operation
from ..model import Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .history import outlive, pack_site
from .policies import switch_off
from .standby import await_fence, follows

LONG = '9999d'                  # of keep-history: longer than any jump of a clock
CHANCE = 4.0                    # seconds in which a pack or a collection would begin, if it may


def is_managed(life: Life) -> bool:
    return follows(life) and not life.live.head.mounted


def await_same_policies(life: Life) -> None:
    life.do('catch_up')
    life.other.expect('policies differ',
                      lambda it: it.table.policies == life.live.cluster.describe().table.policies)


@contextmanager
def policies_on(life: Life, kept: str = '') -> Iterator[None]:
    """Let both sites pack, collect and check by themselves, with some garbage to begin with."""
    site = life.live
    site.wait()
    life.serve(Request.delete)
    outlive(life, site.head)
    with closing(site.packer()) as storage:
        storage.pack(time_of(site.head.tid) + 1e-5, referencesf, gc=False)
    site.packed = site.head
    life.record_deletions(site)
    life.do('catch_up')
    life.has_workers = True
    site.must('set', 'keep-history', kept or life.rnd.choice(['0', LONG]), '-y')
    for policy in 'collect-every', 'check-every':
        site.must('set', policy, '1s')
    life.other.expect('policies differ', lambda it: it.table.policies.check_every == 1)
    yield
    switch_off(life, life.live)
    life.has_workers = False
    await_same_policies(life)


def _let_collect(site: Site) -> None:
    """Wait for a collection that begins after now, unless the site does not run any."""
    primary = site.primary()
    count = primary.log().count('collection has finished')
    poll(lambda: primary.log().count('collection has finished') > count + 1, CHANCE, .1)


# -- drills -------------------------------------------------------------------------------------
def _warns(description: Any) -> bool:
    return 'drill' in health.check(description)[1]


def _rescued(site: Site) -> set[int]:
    tids: set[int] = set()
    for path in site.cluster.directory.glob('*/Data.fs'):
        with closing(FileIterator(str(path))) as transactions:
            tids.update(u64(found.tid) for found in transactions)
    return tids


def promote(life: Life, *command: str) -> None:
    site, upstream = life.other, life.live
    life.say(site.must(*command))
    site.wait()
    site.oids |= upstream.oids
    site.upstream = None
    site.head = upstream.head.at(site.cluster.describe().table.upstream.whole)


@operation(3, when=is_managed, then='undo switchover lose_site back_up_standby roam')
def drill(life: Life) -> None:
    """Both sites warn.  Its end needs the upstream, saves its commits, and needs no full copy."""
    live, site = life.sites
    with policies_on(life):
        live.connect()
        promote(life, 'drill')
        tids = {life.serve(work, site).tid for work in life.rnd.sample(
            [Request.add, Request.delete, Request.upload], life.rnd.randint(0, 3))}
        life.serve(Request.edit)
        if life.rnd.random() < .3:
            life.rnd.choice(life.sites).restart()
        _let_collect(site)
        for either in life.sites:
            either.expect('no warning of the drill', _warns)
        if life.rnd.random() < .2:
            live.cluster.kill()
            if not site.ctl('drill', '--end')[1]:
                raise Violation('not refused', 'the drill has ended without its upstream')
            live.start()
            poll(lambda: not site.ctl('drill', '--end', '-n')[1], DEADLINE, .5)
        life.say(site.must('drill', '--end'))
        site.upstream = live
        site.wait()
        if lost := tids - _rescued(site):
            raise Violation('not rescued', ', '.join(map(hex, lost)))
        for either in life.sites:
            either.expect('the warning stays', lambda it: not _warns(it))
        live.disconnect()


# -- a standby that lags ------------------------------------------------------------------------
def _copied(site: Site) -> int:
    """Return the last transaction on a disk of an idle site, even if it is hidden."""
    database = Path(site.cluster.databases[0])
    with TemporaryDirectory() as directory:     # the storage has locked its files
        for suffix in '', '-wal':
            shutil.copy('%s%s' % (database, suffix), directory)
        with closing(sqlite3.connect(Path(directory, database.name))) as disk:
            return int(disk.execute('SELECT MAX(tid) FROM obj').fetchone()[0])


def _has_begun(site: Site, backlog: list[int]) -> bool:
    description = site.cluster.describe()
    missing = (following(description) or {}).get('transactions') or 0
    return bool(description.last_tid >= backlog[0] or 1 < missing < len(backlog))


@operation(3, when=is_managed, then='resume undo roam switchover drill back_up')
def lose_site(life: Life) -> None:
    """Lose the active site while its standby catches up after a collection, and follow the advice.
    """
    old, new = life.sites
    with policies_on(life):
        new.disconnect()
        backlog = [life.serve(work).tid for work in life.rnd.choices(
            [Request.add, Request.edit, Request.delete, Request.upload], k=16)]
        _let_collect(old)
        new.connect()
        poll(lambda: _has_begun(new, backlog), DEADLINE, .002)
        old.cluster.kill()
        advice = new.expect('no advice', lambda it: re.search(
            'upstream.*permanently lost.*?`neoctl (.*?)`', '\n'.join(health.advice(it))))
        copied = old.head.at(_copied(new))
        life.say('%s lacks %d transactions' % (new, sum(tid > copied.tid for tid in backlog)))
        promote(life, *advice[1].split())
        if not new.head.descends_from(copied):
            raise Violation('lost', '%s had copied %s, and keeps %s' % (new, copied, new.head))
        life.live, life.other = new, old
        new.disconnect()
        old.start()
        await_fence(old, new)
        life.record_deletions(old)
        life.serve(Request.add)
        life.do('follow')


@operation(1, when=lambda life: is_managed(life) and not life.continuous, then='takeover pack')
def lose_all_copies(life: Life) -> None:
    """The upstream loses a record that the standby still lacks.  That is not a deletion."""
    site, standby = life.sites
    life.serve(Request.delete)
    life.do('catch_up')
    standby.disconnect()
    oid = max(life.serve(Request.add).written)
    pack_site(life, site, standby.head)     # it collects beyond the new record
    with _without_object(site, oid):
        standby.connect()
        standby.expect('no warning', lambda it: it.last_tid == site.head.tid
                       or 'missing' in ((following(it) or {}).get('trouble') or ''))
        life.offered_by(standby)
    life.do('catch_up')


@contextmanager
def _without_object(site: Site, oid: int) -> Iterator[None]:
    def change_disks(script: str) -> None:
        site.cluster.terminate()
        for path in site.cluster.databases:
            with closing(sqlite3.connect(path)) as disk:
                disk.executescript(script.format(oid=oid))
        site.start()
    change_disks('CREATE TABLE lost AS SELECT * FROM obj WHERE oid = {oid};'
                 ' DELETE FROM obj WHERE oid = {oid}')
    yield
    change_disks('INSERT INTO obj SELECT * FROM lost; DROP TABLE lost')
