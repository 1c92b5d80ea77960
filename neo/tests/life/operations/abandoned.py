"""Long operations that are abandoned at a random step, after which something else is done."""
import time
from collections.abc import Callable

from ....cluster.ids import time_of
from ....cluster.table.cluster_version import is_finalized
from ....cluster.table.partition_table import PartitionTable
from ....local.process import Process, poll
from .. import packer
from ..life import Life, operation
from ..model import EMPTY, Version, Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .backups import Backup
from .history import empty, outlive
from .managed_sites import promote
from .partial import (NEWS, abandon, back_to_ok, check_latest, commands_in, do_other_things,
                      new_backup, nightly, start_in_small_steps, try_partial, work)
from .standby import await_fence, follows, record_promotion, start_following, take_over

BACKLOG = 16                    # transactions: more than an import has under way at once


def _table(site: Site) -> PartitionTable:
    site.wait()
    table: PartitionTable = PartitionTable.unpack(site.cluster.describe().table)
    return table


def _reaches_part(life: Life, site: Site, whole: Version) -> Callable[[], bool]:
    """Return the condition that a site has got as far as a random early transaction."""
    tid = life.rnd.choice(list(whole.history())[BACKLOG // 2:]).tid
    return lambda: bool(site.cluster.describe().last_tid >= tid)


def _truncate_all(site: Site) -> None:
    site.must('truncate', '-y', '0x0')
    site.head = site.packed = EMPTY
    site.wait()


def _try_both_sites(life: Life, whole: Version, backup: Backup) -> None:
    """Try the live site and its standby, unless they have all data."""
    def has_same_part() -> bool:
        return life.other.last_tid() == life.live.last_tid() != whole.tid
    if life.live.last_tid() == whole.tid:
        return
    if follows(life):
        life.live.connect()             # for a switchover
    for site in life.rnd.sample(life.sites, 2):
        if site is life.live:
            try_partial(life, site, backup)
        elif follows(life) and poll(has_same_part, NEWS, .05):
            try_partial(life, site, new_backup(life))
    life.live.disconnect()
    check_latest(life, backup, whole)


def _abandon_import(life: Life, backup: Backup, name: str, *arguments: object) -> None:
    """Empty the live site, and bring its data back with this command, at the second attempt."""
    site = life.live
    whole = site.head
    generation = site.generation
    with back_to_ok(life):
        life.must('neobackup', *nightly(site, backup))
        empty(life, site)
        is_same_cluster = site.generation == generation
        if is_same_cluster and life.rnd.random() < .3:
            _try_both_sites(life, whole, backup)
        abandon(life, start_in_small_steps(life, name, *arguments),
                _reaches_part(life, site, whole))
        _try_both_sites(life, whole, backup)
        if life.rnd.random() < .2:      # the advice offers both ways
            _truncate_all(site)
        life.must(name, *arguments)
        site.head = site.imported = whole
        site.oids.update(whole.state)
        if whole.mounted:               # a FileStorage cannot hold this setting
            site.must('set', 'pack-gc', 'false')
        life.serve(Request.add)
        if is_same_cluster:
            life.must('neobackup', *nightly(site, backup))
            check_latest(life, backup, site.head)


def _is_idle(life: Life) -> bool:
    return not life.requests


@operation(2, when=_is_idle, then='switchover takeover pack back_up undo')
def abandon_restore(life: Life) -> None:
    work(life, BACKLOG)
    backup = new_backup(life)
    _abandon_import(life, backup, 'neobackup', '--restore', *backup.place, *life.live.address)


@operation(1.5, when=_is_idle, then='switchover takeover pack back_up undo')
def abandon_migration(life: Life) -> None:
    work(life, BACKLOG)
    masters = life.live.cluster.masters
    path = life.directory / life.unique('migrated')
    options = '-c', life.live.name, '-b', '%s.blobs' % path
    life.must('neomigrate', '-s', masters, '-d', path, *options)
    _abandon_import(life, new_backup(life), 'neomigrate', '-s', path, '-d', masters, *options)


@operation(1.5, when=follows, then='switchover takeover back_up_standby')
def abandon_first_copy(life: Life) -> None:
    """Replicate from scratch, as the manual says, and lose the link on the way."""
    live, site = life.sites
    assert site.copier
    with back_to_ok(life):
        promote(life, 'drill')
        _truncate_all(site)
        work(life, BACKLOG)
        start_following(site, 'standby', '-n')
        _start_ctl(life, site, 'standby')
        abandon(life, site.copier, _reaches_part(life, site, live.head))
        site.upstream = live
        site.restart()                  # no batch is under way after that
        if site.last_tid() < live.head.tid:
            try_partial(life, site, new_backup(life))
        do_other_things(life)


@operation(1, when=follows, then='switchover takeover undo')
def abandon_drill(life: Life) -> None:
    """Forget a drill, until the status advises to end it."""
    live, site = life.sites
    with back_to_ok(life):
        promote(life, 'drill')
        life.serve(Request.add, site)
        do_other_things(life)
        said, status = site.ctl('print', 'summary', '--check')
        if not status or ['drill', '--end'] not in commands_in(said):
            raise Violation('no warning of the drill', said)
        life.say(start_following(site, 'drill', '--end')[0])
        site.upstream = live


@operation(1, when=follows, then='follow commit pack')
def restore_in_drill(life: Life) -> None:
    """Lose the active site when its standby has just been emptied.  Only a backup is left."""
    old, new = life.sites
    backup = new_backup(life)
    with back_to_ok(life):
        life.must('neobackup', *nightly(new, backup))
        promote(life, 'drill')
        _truncate_all(new)
        old.cluster.kill()
        new.disconnect()
        if life.rnd.random() < .5:
            try_partial(life, new, backup)
        life.must('neobackup', '--restore', *backup.place, *new.address)
        new.head = new.imported = old.head
        said, status = new.ctl('takeover')
        if status and ['takeover', '--force'] in commands_in(said):
            new.must('takeover', '--force')
        old.replace()
        old.packed = EMPTY
        life.live, life.other = new, old


@operation(1, when=follows, then='follow commit pack')
def lose_half_restored_site(life: Life) -> None:
    """Force its standby to take over, and restore the backup there."""
    old, new = life.sites
    backup = new_backup(life)
    restore = 'neobackup', '--restore', *backup.place
    with back_to_ok(life):
        work(life, BACKLOG)
        whole = old.head
        life.must('neobackup', *nightly(old, backup))
        _truncate_all(old)
        abandon(life, start_in_small_steps(life, *restore, *old.address),
                _reaches_part(life, old, whole))
        has_same_part = poll(lambda: new.last_tid() == old.last_tid() != whole.tid, NEWS, .05)
        old.cluster.kill()
        new.wait()
        new.must('takeover', '--force')
        new.disconnect()
        new.upstream = None
        old.replace()
        life.live, life.other = new, old
        if has_same_part:
            try_partial(life, new, new_backup(life))
        _truncate_all(new)
        life.must(*restore, *new.address)
        new.head = new.imported = whole


@operation(1, when=follows, then='switchover takeover')
def abandon_failback(life: Life) -> None:
    """Empty the fenced site after a takeover, and lose the link before it becomes a standby."""
    old, new = life.sites
    with back_to_ok(life):
        new.disconnect()
        life.serve(Request.add)         # this keeps it from becoming a standby by itself
        take_over(life, new, 'takeover')
        life.live, life.other = new, old
        await_fence(old, new)
        old.disconnect()
        _truncate_all(old)
        try_partial(life, old, new_backup(life))
        life.do('follow')


def _start_ctl(life: Life, site: Site, *words: str) -> Process:
    return life.start('neoctl', '-a', site.cluster.admin_port, *words)


def _cut_power(life: Life, command: Process, has_begun: Callable[[], object]) -> None:
    """Kill a command and both sites, one after the other, and start the sites again."""
    poll(lambda: has_begun() or not command.runs, DEADLINE, .001)
    for site in life.rnd.sample(life.sites, 2):
        time.sleep(.05 * life.rnd.random() ** 3)
        site.cluster.kill()
    life.say('%s is abandoned -> %d' % (command.name, command.kill()))
    for site in life.sites:
        site.restart()


@operation(1.5, when=follows, then='commit switchover takeover back_up pack')
def abandon_switchover(life: Life) -> None:
    """It must complete or be given up by itself, and lose nothing."""
    old, new = life.sites

    def serves(site: Site, standby: Site) -> bool:
        table = _table(site)
        return not table.follows and not table.site.fenced and bool(_table(standby).follows)
    with back_to_ok(life):
        old.connect()
        poll(lambda: not new.ctl('switchover', '-n')[1], DEADLINE / 2, .1)
        life.serve(Request.add)
        command = _start_ctl(life, life.rnd.choice(life.sites), 'switchover')
        _cut_power(life, command, lambda: _table(old).site.fenced)
        if not poll(lambda: serves(old, new) or serves(new, old), DEADLINE, .1):
            raise Violation('dead end', old.must('print', 'summary'))
        if serves(new, old):
            new.oids |= old.oids
            record_promotion(life, new)
            if not new.head.descends_from(old.head):
                raise Violation('lost', '%s has %s, not %s' % (new, new.head, old.head))
            old.upstream = new
            old.orphaned = False
            life.live, life.other = new, old
    life.live.disconnect()


@operation(1.5, then='back_up undo truncate export switchover pack abandon_restore')
def abandon_pack(life: Life) -> None:
    site = life.live
    life.serve(Request.delete)
    outlive(life, site.head)
    command = life.start('packer', site.cluster.masters, site.name, time_of(site.head.tid) + 1e-5,
                         module=packer.__name__)
    before = _table(site).key
    _cut_power(life, command, lambda: _table(site).key != before)
    if _table(site).packed >= site.head.tid:
        site.packed = site.head
    life.record_deletions(site)


@operation(2, when=lambda life: follows(life) and not life.live.is_finalized)
def abandon_finalization(life: Life) -> None:
    """Finalize either site first, and the other one only after other work."""
    site = life.rnd.choice(life.sites)
    with back_to_ok(life):
        _cut_power(life, _start_ctl(life, site, 'finalize'), lambda: is_finalized(_table(site)))
        do_other_things(life)
        life.do('finalize')
