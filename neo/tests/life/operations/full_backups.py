"""Accidents around `--full`.  Afterwards the backup must be restorable, and `--keep` must work."""
from ..life import Life, operation
from ..model import Violation
from ..requests import Request
from .backups import KEEP, Backup, let_days_pass
from .history import pack_site
from .partial import (abandon, check_latest, do_other_things, new_backup, nightly,
                      start_in_small_steps, work)

PERIODS = 4                     # an old full backup, a rewrite and its removal each wait for one


def _pack(life: Life) -> None:
    """Remove old revisions and garbage."""
    for request in Request.add, Request.delete:
        life.serve(request)
    pack_site(life, life.live, life.live.head)


def _check_expiry(life: Life, backup: Backup, tid: int) -> None:
    """Let months pass.  The point in time `tid`, which is packed, must expire."""
    if life.wrong_clocks:
        return
    for _ in range(PERIODS):
        let_days_pass(life, 2 * KEEP + 1)
        life.must('neobackup', *nightly(life.live, backup), '--trust-clock')
        if not any(first <= tid <= last for _, first, last in backup.spans()):
            check_latest(life, backup, life.live.head)
            return
    raise Violation('nothing expires', life.must('neobackup', '--list', *backup.place))


@operation(1)
def abandon_full_backup(life: Life) -> None:
    backup = new_backup(life)
    arguments = nightly(life.live, backup)
    work(life, 6)
    first = life.live.head
    life.must('neobackup', *arguments)
    files = life.rnd.randint(2, 6)
    abandon(life, start_in_small_steps(life, 'neobackup', *arguments, '--full'),
            lambda: len(list(backup.path.glob('*.neobackup'))) >= files)
    check_latest(life, backup, first)
    do_other_things(life)
    if life.rnd.random() < .3:
        life.must('neobackup', *arguments)
    _pack(life)
    life.must('neobackup', *arguments)
    check_latest(life, backup, life.live.head)
    _check_expiry(life, backup, first.tid)


@operation(1)
def rot_before_full_backup(life: Life) -> None:
    """`--full` may report the corrupt file, but must keep the new backup."""
    backup = new_backup(life)
    arguments = nightly(life.live, backup)
    first = life.serve(Request.add).tid
    for _ in range(2):
        life.must('neobackup', *arguments)
        life.serve(Request.delete)
        _pack(life)
    path = life.rnd.choice(sorted(backup.path.glob('*.neobackup')))
    data = bytearray(path.read_bytes())
    offset = life.rnd.randrange(len(data))
    data[offset] ^= 1
    path.write_bytes(data)
    life.say('byte %d of %s rots' % (offset, path.name))
    life.command('neobackup', *arguments, '--full')
    check_latest(life, backup, life.live.head)
    _check_expiry(life, backup, first)
