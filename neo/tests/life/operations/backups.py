"""Backups, their expiry, and every kind of restore."""
import shutil
import signal
from contextlib import closing, suppress
from dataclasses import dataclass, field
from pathlib import Path

from ZODB.utils import p64, u64

from ....backup.medium.bucket import BucketMedium
from ....backup.medium.interface import Medium
from ....backup.medium.local import LocalMedium
from ....backup.store.directory import Directory
from ....backup.store.errors import BackupError
from ....backup.store.sides import head_of
from ....cluster.table.blob_settings import arguments_of
from ....local.process import poll
from ....protocol.types import Bucket
from ...backup.damage import HARMS, harmed
from ...buckets import new_prefix
from ...servers.seaweedfs import program
from ..clocks import DAY
from ..life import Life, operation
from ..model import (EMPTY, Version, Violation, dangling, difference, load, misdirected, read,
                     references)
from ..requests import FOLDERS, Request
from ..sites import DEADLINE, Site
from .history import empty, recent

KEEP = 30                       # days


@dataclass
class Backup:
    """`heads` are the versions that its cluster had at each run.  In a `bucket`, the `path` is
    only its name."""

    path: Path
    heads: list[Version] = field(default_factory=list)
    oids: set[int] = field(default_factory=set)
    bucket: Bucket | None = None

    @property
    def place(self) -> list[str]:
        """Its arguments for neobackup."""
        return arguments_of(self.bucket).split() if self.bucket else [str(self.path)]

    def medium(self) -> closing[Medium]:
        return closing(BucketMedium(self.bucket) if self.bucket else LocalMedium(str(self.path)))

    def spans(self) -> list[tuple[int, int, int]]:
        """List what it offers, as `--list` does: branch, first tid, last tid."""
        with self.medium() as medium, Directory(medium).reading() as folder:
            return [(branch.number, *span) for branch in folder.branches for span in branch.spans()]

    def points(self) -> list[tuple[int, Version]]:
        """List the transactions that it offers, each with a branch."""
        versions = dict.fromkeys([it for head in self.heads for it in list(head.history())[:-1]])
        return [(branch, version) for branch, first, last in self.spans() for version in versions
                if first <= version.tid <= last]

    def check_point(self, found: Version, tid: int) -> None:
        """A restore of that point in time must give what the cluster had then."""
        if not any(head.at(tid).state == found.state for head in self.heads):
            raise Violation('wrong point in time', '%#018x is restored as %s' % (tid, found))


def _key(site: Site, off_site: bool) -> tuple[str, int]:
    return site.name + '-off-site' * off_site, site.generation


def backup_of(life: Life, site: Site, off_site: bool = False) -> Backup | None:
    return life.backups.get(_key(site, off_site))


def restored(life: Life, backup: Backup, *options: object, may_fail: bool = False) -> Version:
    """Restore into a FileStorage, and return its version; EMPTY after a refusal."""
    path = life.directory / life.unique('restored')
    arguments = '--restore', *backup.place, '--to-filestorage', path, '-b', '%s.blobs' % path
    if not may_fail:
        life.must('neobackup', *arguments, *options)
    elif life.command('neobackup', *arguments, *options)[1]:
        return EMPTY
    return life.offered_in(path, 'the backup ' + backup.path.name)


def _interrupt(life: Life, *arguments: object) -> None:
    """Kill neobackup at a random time, unless it has ended by then."""
    if '--endpoint' in arguments:       # its lease would keep the next command waiting for a minute
        return
    process = life.start('neobackup', *arguments)
    poll(lambda: not process.runs, life.rnd.uniform(.02, .2))
    life.say('neobackup is killed -> %d' % process.kill())


def _decide(life: Life, site: Site, backup: Backup) -> None:
    """End a fork as an operator would.  All operations except a forced start explain themselves."""
    with backup.medium() as medium, Directory(medium).reading() as folder:
        disputed = folder.undecided or folder.continued
    if not disputed:
        return
    if not site.was_forced:
        raise Violation('needless fork', life.command('neobackup', '--list', *backup.place)[0])
    own = [branch for branch in disputed if branch.complete and branch.last == site.head.tid]
    if own and (life.damaged or life.rnd.random() < .5):
        life.must('neobackup', *backup.place, '--make-default', '--branch', own[-1].number)
    else:
        life.must('neobackup', *backup.place, '--make-default', *site.address)


def _back_up(life: Life, site: Site, *options: str, off_site: bool = False,
             excuses: tuple[str, ...] = ()) -> None:
    """It may fail with a message that has one of the `excuses`."""
    key = _key(site, off_site)
    backup = life.backups.get(key) or Backup(life.directory / ('%s-%d.backup' % key),
                                             bucket=new_prefix() if off_site else None)
    before = life.offered_by(site) if site.upstream else site.head
    if before is EMPTY:
        return
    options += life.rnd.choice([(), (), (), ('--reference-blobs',), ('--include-blobs',)])
    if life.rnd.random() < .15:
        _interrupt(life, *backup.place, *site.address, *options)
    said, status = life.command('neobackup', *backup.place, *site.address,
                                '--background-share', 100, *options, clock=life.backup_clock)
    if status:
        # A lost record is a reason to fail; so is a standby that was emptied meanwhile.
        is_excused = life.damaged or any(excuse in said for excuse in excuses)
        if is_excused or site.upstream and life.offered_by(site) is not before:
            backup.heads.append(before)
            return
        raise Violation('refused', said)
    life.backups[key] = backup
    backup.oids |= site.oids
    _decide(life, site, backup)
    found = restored(life, backup)
    backup.heads += [before, found]
    if not site.upstream and found.state != before.state:
        raise Violation('wrong state', 'the backup ends with %s, not %s' % (found, before))


@operation(5, then='restore restore commit restore_point copy_backup')
def back_up(life: Life) -> None:
    _back_up(life, life.live)


@operation(1.5, then='expire days_pass skew_backup_clock restore')
def full_backup(life: Life) -> None:
    _back_up(life, life.live, '--full')


@operation(1.5, when=lambda life: program(), then='back_up_off_site damage_backup restore')
def back_up_off_site(life: Life) -> None:
    options = life.rnd.choice([(), (), ('--full',), ('--keep', '%dd' % KEEP, '-y')])
    _back_up(life, life.live, *options, off_site=True)


def _own_backups(life: Life) -> list[Backup]:
    return [*filter(None, [backup_of(life, life.live), backup_of(life, life.live, True)])]


@operation(2, when=lambda life: _own_backups(life) and not life.damaged,
           then='verify_backups restore expire damage_backup')
def damage_backup(life: Life) -> None:
    """The next backup must fail, or be restorable.  Another copy supplies what stays damaged."""
    backup, harm = life.rnd.choice(_own_backups(life)), life.rnd.choice(HARMS)
    off_site = bool(backup.bucket)
    with backup.medium() as medium:
        # With a new lock, the cluster would list the backup twice.
        names = [file.name for file in medium.files(recursive=True) if file.name != 'lock']
        name = life.rnd.choice(sorted(names))
        life.say('%s %s' % (harm, name))
        intact = medium.get(name)
        if (data := harmed(intact, harm)) is None:
            medium.remove(name)
        else:
            medium.put(name, data)
        if harm == 'flip':
            life.command('neobackup', '--check', *backup.place)
        _back_up(life, life.live, off_site=off_site,
                 excuses=('is lost: ' + name, 'may reference any blob'))
        if life.command('neobackup', '--check', *backup.place)[1]:
            medium.put(name, intact)
            _back_up(life, life.live, off_site=off_site)
            life.must('neobackup', '--check', *backup.place)


@operation(1.5, when=lambda life: life.other.upstream, then='restore_point')
def back_up_standby(life: Life) -> None:
    _back_up(life, life.other)


@operation(3, when=lambda life: not life.continuous)
def start_continuous_backup(life: Life) -> None:
    """Let `neobackup --follow` run during the next operations."""
    site, path = life.live, life.directory / life.unique('continuous')
    options = ['--reference-blobs'] * (life.rnd.random() < .3)
    if life.rnd.random() < .5:          # it makes a full backup beside this one
        life.command('neobackup', path, *site.address, *options)
        options.append('--full')
    life.continuous = site, site.generation, path, life.start(
        'neobackup', path, *site.address, '--follow', *options)


@operation(1.5, when=lambda life: life.continuous, then='verify_backups restore')
def stop_continuous_backup(life: Life) -> None:
    assert life.continuous
    site, generation, path, process = life.continuous
    life.continuous = None
    # It may have seen any version, also those that were truncated within one operation.
    backup = Backup(path, [*life.model.ends(), site.head])
    if site is not life.live or site.generation != generation:
        process.kill()
        return

    def has_all() -> bool:
        with suppress(BackupError, FileNotFoundError), Directory(str(path)).reading() as folder:
            return any(head.complete and head.last == site.head.tid
                       for head in map(head_of, folder.sides))
        return False
    if not poll(lambda: has_all() or not process.runs, DEADLINE, .05):
        raise Violation('backup is stuck', 'it lacks %s: %s' % (site.head, process.tail()))
    process.signal(signal.SIGTERM)
    if process.wait():
        if 'neoctl check' not in process.log():         # it has met a lost record
            raise Violation('crash', process.tail(20))
        return
    _decide(life, site, backup)
    if (found := restored(life, backup)).state != site.head.state:
        raise Violation('wrong state', 'the backup ends with %s, not %s' % (found, site.head))
    life.backups[path.name, 0] = backup


@operation(2, when=lambda life: backup_of(life, life.live),
           then='verify_backups restore_point expire')
def expire(life: Life) -> None:
    _expire(life)


def _expire(life: Life, *options: str) -> None:
    """Back up with `--keep`.  One wrong clock must not cost any recent point in time."""
    backup = backup_of(life, life.live)
    assert backup
    if life.rnd.random() < .4:          # without a pack, a new full copy has all that the old has
        life.one_of(['pack'])
        life.one_of(['full_backup'])
    before = {version for _, version in backup.points()}
    _back_up(life, life.live, '--keep', '%dd' % KEEP, '-y', *options)
    lost = [version for version in before - {version for _, version in backup.points()}
            if version.time > life.clock.now() - KEEP * DAY]
    if lost and len(life.wrong_clocks) < 2:
        raise Violation('expired too early', ', '.join(map(str, lost)))


def let_days_pass(life: Life, days: int) -> None:
    life.clock.offset += days * DAY
    for site in life.sites:
        site.restart()
    life.serve(Request.add)


@operation(1, when=lambda life: backup_of(life, life.live) and not life.wrong_clocks,
           then='verify_backups restore restore_object copy_backup')
def consolidate(life: Life) -> None:
    """Let a pack expire, so that `--keep` rewrites the files before it, and removes the old ones.
    A mirror that never deletes anything must end with the same state."""
    backup = backup_of(life, life.live)
    assert backup
    for name in 'blob', 'back_up', 'delete', 'commit', 'pack', 'back_up':
        life.one_of([name])
    let_days_pass(life, 2 * KEEP + 1)
    mirror = Backup(life.directory / life.unique('mirror'))
    for _ in range(2):                  # the second run removes what the first has replaced
        _expire(life, '--trust-clock')
        shutil.copytree(backup.path, mirror.path, dirs_exist_ok=True)
    life.say('%d files are rewritten' % len(list(backup.path.glob('*.r*.neobackup'))))
    found, expected = restored(life, mirror), restored(life, backup)
    if found.state != expected.state:
        raise Violation('wrong state', 'the mirror ends with %s, not %s' % (found, expected))


@operation(1, when=lambda life: life.backups)
def verify_backups(life: Life) -> None:
    """Check each backup, and restore some of the points in time that it offers."""
    for backup in life.backups.values():
        life.must('neobackup', '--check', *backup.place)
        points = [(branch, version.tid) for branch, version in backup.points()]
        points += [(branch, tid) for branch, *ends in backup.spans() for tid in ends]
        for branch, tid in life.rnd.sample(points, min(3, len(points))):
            backup.check_point(restored(life, backup, '--at', hex(tid), '--branch', branch), tid)


@operation(2, when=lambda life: backup_of(life, life.live), then='pack truncate compare_backup')
def compare_backup(life: Life) -> None:
    """Whatever has happened since the backup, only a lost record is a difference."""
    backup = backup_of(life, life.live)
    assert backup
    said, status = life.command('neobackup', '--check', *backup.place, *life.live.address)
    if status and not life.damaged and 'no transaction of the current timeline' not in said:
        raise Violation('backup differs', said)


@operation(2, when=lambda life: life.backups)
def restore_point(life: Life) -> None:
    """Ask for a recent transaction, which the backup may not have yet."""
    backup = life.rnd.choice(list(life.backups.values()))
    life.one_of(['commit'])
    wanted = recent(life, life.live.head, life.rnd.choice([1, 4]))
    found = restored(life, backup, '--at', hex(wanted.tid), may_fail=True)
    if found is not EMPTY and found.state != wanted.state:
        # The backup may be of another history, but not of an earlier part of this one.
        if not any(head.at(wanted.tid).state == found.state for head in backup.heads
                   if not wanted.descends_from(head)):
            raise Violation('wrong point in time', '%s is restored as %s' % (wanted, found))


@operation(1.5, when=lambda life: life.backups)
def restore_state(life: Life) -> None:
    """Restore a point in time without its history."""
    backup = life.rnd.choice(list(life.backups.values()))
    for branch, version in life.rnd.sample(backup.points(), min(1, len(backup.points()))):
        backup.check_point(restored(life, backup, '--at', hex(version.tid), '--branch', branch,
                                    '--no-history'), version.tid)


@operation(1, when=lambda life: life.backups)
def copy_backup(life: Life) -> None:
    """Copy a backup in the order of its names, and stop early."""
    backup = life.rnd.choice(list(life.backups.values()))
    if backup.bucket:
        return
    copy, paths = Backup(life.directory / life.unique('copy')), sorted(backup.path.rglob('*'))
    copy.path.mkdir()
    for path in paths[:life.rnd.randint(1, len(paths))]:
        target = copy.path / path.relative_to(backup.path)
        if path.is_dir():
            target.mkdir()
        else:
            shutil.copy2(path, target)
    if not life.command('neobackup', '--check', copy.path)[1] and copy.spans() != backup.spans():
        raise Violation('incomplete copy passes', 'it offers %s of %s' % (
            copy.spans(), backup.spans()))


@operation(3, when=lambda life: life.backups, then='undo undo truncate pack pack finish_request')
def restore(life: Life) -> None:
    """Replace the live database by the last state of a backup, or by an earlier one."""
    site, backup = life.live, life.rnd.choice(list(life.backups.values()))
    if life.rnd.random() < .6:
        backup = backup_of(life, site) or backup
    points = backup.points()
    if not points:
        return
    branch, version = life.rnd.choice(points)
    at: tuple[object, ...] = () if life.rnd.random() < .6 else (
        '--at', hex(version.tid), '--branch', branch)
    expected = restored(life, backup, *at)
    if len(list(expected.history())) < 2:
        return                          # the application has not created its folders yet
    empty(life, site)
    if life.rnd.random() < .3:
        at += '--no-history',
    while life.rnd.random() < .4:       # with another encoding, it is resumed the slow way
        _interrupt(life, '--restore', *backup.place, *site.address, *at,
                   *life.rnd.choice([(), (), ('--compress', 'zlib')]))
    life.must('neobackup', '--restore', *backup.place, *site.address, *at)
    site.head = site.imported = expected
    site.oids |= backup.oids


@operation(3, when=lambda life: not life.other.upstream and not life.damaged,
           then='catch_up undo pack switch')
def seed_standby(life: Life) -> None:
    """Make the other site a standby by restoring a backup, which may be a little old."""
    site = life.other
    _back_up(life, life.live, '--full')
    backup = backup_of(life, life.live)
    site.connect()
    site.wait()
    if not backup or site.last_tid() and site.ctl('truncate', '-y', '0x0')[1]:
        return                          # a fenced site cannot be emptied
    site.wait()
    site.head = site.packed = EMPTY
    life.one_of(['commit', 'delete', 'pack'])
    arguments = '--restore', *backup.place, *site.address, '--standby'
    if life.rnd.random() < .3:
        _interrupt(life, *arguments)
    said, status = life.command('neobackup', *arguments)
    if status and 'already' not in said:
        if 'fenced' in said:
            return
        raise Violation('refused', said)
    site.upstream, site.orphaned = life.live, False
    site.wait()


@operation(2, when=lambda life: backup_of(life, life.live), then='undo pack')
def restore_object(life: Life) -> None:
    """Bring back one folder as it was, with the documents that no longer exist."""
    site, backup = life.live, backup_of(life, life.live)
    assert backup
    if not backup.points():
        return
    branch, version = life.rnd.choice(backup.points())
    at = '--at', hex(version.tid), '--branch', branch
    then = restored(life, backup, *at).objects
    oid = life.rnd.choice(sorted(references(site.head.objects[0])[name] for name in FOLDERS))
    if life.command('neobackup', '--restore', *backup.place, *site.address, '-y',
                    '--object', hex(oid),
                    *at)[1]:
        return
    with closing(site.client(read_only=True)) as storage:
        for found in storage.iterator(p64(site.head.tid + 1)):
            # The model does not know which garbage is left, so it accepts any subset.
            tid = u64(found.tid)
            written = {u64(it.oid): load(storage, tid, u64(it.oid)) for it in found}
            if wrong := difference(written, {key: then.get(key) for key in written}):
                raise Violation('wrong object', wrong)
            site.head = life.model.add(site.head, tid, 'restore of %#x' % oid, written)
        state = read(storage, site.head.tid, site.head.roots)
    if dangling(state):
        raise Violation('dangling reference', '%s after --object' % dangling(state))
    if state[oid] != then[oid] or misdirected(state):
        raise Violation('wrong object', '%r %s' % (state[oid], misdirected(state)))
