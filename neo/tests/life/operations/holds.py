"""What holds packs back, and what ends that: `print holds`, `retire` and `resume`."""
from contextlib import suppress

from ZODB.POSException import ConflictError

from ....local.process import poll
from ..life import Life, operation
from ..model import Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .backups import backup_of
from .managed_sites import CHANCE, await_same_policies, is_managed, policies_on
from .policies import switch_off
from .standby import follows


def _release_others(life: Life) -> None:
    """Leave only the standby to hold packs back.  Backups keep their pins."""
    while life.requests:
        life.do('finish_request')
    if life.continuous:
        life.do('stop_continuous_backup')
    for site in life.sites:
        for id, hold in site.holds().items():
            if hold['history'] and id != life.other.holder_id():
                site.ctl('release', id)
        site.ctl('release', 'backup')   # the last backup also holds without its directory


def _retire(life: Life, site: Site, id: str) -> None:
    """Retire a standby or a backup that was heard from a moment ago."""
    said, status = site.ctl('retire', id)
    if not status or '--force' not in said or id not in site.holds():
        raise Violation('not refused', said)
    life.say(site.must('retire', id, '--force'))
    if life.rnd.random() < .3:
        site.restart()
    if id in site.holds():
        raise Violation('not retired', site.must('print', 'holds'))


@operation(1, when=lambda life: backup_of(life, life.live) and not life.wrong_clocks,
           then='delete_objects keep_no_history verify_backups back_up')
def retire_backup(life: Life) -> None:
    """Give up one backup directory.  The others must keep their blobs."""
    site = life.live
    life.do('back_up')
    path = life.backups.pop((site.name, site.generation)).path
    ids = [id for id, hold in site.holds().items()
           if hold['name'].endswith(path.name) and hold['history']]
    if len(ids) != 1:
        raise Violation('not listed', '%s: %s' % (path, site.must('print', 'holds')))
    _retire(life, site, ids[0])
    path.rename(life.directory / life.unique('retired'))


@operation(1, when=lambda life: follows(life) and not life.prefixes, then='switchover takeover')
def retire_standby(life: Life) -> None:
    """A standby that was retired by mistake catches up past a pack, and is listed again."""
    site, id = life.live, life.other.holder_id()

    def await_listed() -> None:
        life.serve(Request.add)
        life.do('catch_up')
        if not poll(lambda: id in site.holds(), DEADLINE, .2):
            raise Violation('not listed', '%s: %s' % (id, site.must('print', 'holds')))
    await_listed()
    life.other.disconnect()
    _retire(life, site, id)
    life.one_of(['delete'])
    life.one_of(['keep_no_history', 'pack'])
    await_listed()


@operation(1, then='delete_objects check_buckets verify_backups')
def resume(life: Life) -> None:
    """End whatever a restore, a truncation or a takeover has suspended."""
    site = life.live
    site.wait()
    life.say(site.must('resume'))
    policies = site.cluster.describe().table.policies
    if policies.suspended or policies.blobs.suspended:
        raise Violation('not resumed', site.must('print', 'summary'))


@operation(2, when=is_managed, then='restore_point verify_backups retire_backup switchover')
def back_up_standby_twice(life: Life) -> None:
    """The upstream's packs must leave every point in time between two backups of its standby."""
    site, standby = life.sites
    _release_others(life)
    life.do('catch_up')
    life.do('back_up_standby')
    site.must('set', 'keep-history', '0', '-y')
    life.has_workers = True
    tids = [life.serve(Request.edit).tid for _ in range(4)]
    poll(lambda: standby.cluster.describe().table.packed >= tids[-1], CHANCE, .1)
    switch_off(life, site)
    life.has_workers = False
    await_same_policies(life)
    life.do('back_up_standby')
    backup = backup_of(life, standby)
    assert backup
    if lost := set(tids) - {version.tid for _, version in backup.points()}:
        raise Violation('points in time lost', ', '.join(map(hex, sorted(lost))))


@operation(1, when=is_managed)
def abandon_connection(life: Life) -> None:
    """A ConflictError leaves the connection of `db.transaction()` open.  Packs must continue."""
    site = life.live
    _release_others(life)
    with policies_on(life, '0'):
        with suppress(ConflictError), site.db.transaction() as connection:
            for folder in connection.root().values():
                folder['editor'] = 'nobody'
            life.serve(Request.add)
        del connection, folder
        tid = life.serve(Request.add).tid
        site.expect('packs have stopped', lambda it: it.table.packed >= tid)
