"""What happens to machines: restarts, wrong clocks, lost disks and lost records."""
import sqlite3
from contextlib import closing

from ....cluster.table.partition_table import PartitionTable
from ....local.process import poll
from ...daemons import wait_for
from ...process.copies import check_copies
from ..clocks import DAY
from ..life import Life, operation
from ..model import Violation
from ..requests import Request
from ..sites import DEADLINE
from .backups import KEEP, let_days_pass


@operation(1, then='finish_request')
def restart(life: Life) -> None:
    """Kill all daemons of a site, and start them again."""
    life.rnd.choice(life.sites).restart()


@operation(1, when=lambda life: len(life.live.cluster.master_daemons) > 1, then='finish_request')
def hand_over(life: Life) -> None:
    site = life.live
    life.say(site.must('set', 'primary', site.node_id(
        life.rnd.choice(site.cluster.master_daemons))))
    site.wait()


@operation(1, then='expire expire full_backup')
def days_pass(life: Life) -> None:
    let_days_pass(life, life.rnd.choice([1, KEEP + 1]))


@operation(3, then='restore_point restore_point expire')
def skew_backup_clock(life: Life) -> None:
    """Back up with a wrong clock, which often is right again afterwards."""
    clock = life.backup_clock
    clock.offset = life.rnd.choice([-365, -.1, .1, 365, 365]) * DAY
    life.wrong_clocks.add('backup')
    life.say('%+d s' % clock.offset)
    life.one_of(['commit'])
    life.one_of(['back_up', 'expire'])
    if life.rnd.random() < .6:
        clock.offset = 0
        life.say('the clock is right again')


@operation(1, then='commit expire switch')
def skew_cluster_clock(life: Life) -> None:
    """Set the clocks of a site wrong, or right again."""
    site = life.rnd.choice([life.live, *life.sites])
    site.clock.offset = 0 if site.clock.offset else life.rnd.choice([-3600, 3600, 2 * KEEP * DAY])
    life.wrong_clocks.add('cluster')
    life.say('%s: %+d s' % (site, site.clock.offset))
    site.restart()


@operation(1.5, then='finish_request finish_request back_up catch_up')
def forced_start(life: Life) -> None:
    """Lose the only storage that has the last commits, and start with the other one."""
    site, cluster = life.live, life.live.cluster
    site.wait()
    stale, lost = life.rnd.sample(cluster.storages, 2)
    lost_id, safe = site.node_id(lost), site.head
    if site.head is not site.imported:  # a crash within a second leaves the last commit in doubt
        life.serve(Request.add)
    stale.kill()
    for names in ['commit', 'blob', 'delete'], ['begin_request', 'back_up', 'catch_up', 'commit']:
        life.one_of(names)
    cluster.kill()
    cluster.start([daemon for daemon in cluster.daemons if daemon is not lost])
    site.node_id(stale)
    site.force_start()
    found = life.offered_by(site)
    life.say('%s goes back to %s' % (site, found))
    if not (site.head.descends_from(found) and found.descends_from(safe)):
        raise Violation('wrong state', '%s is not between %s and %s' % (found, safe, site.head))
    site.head = found

    site.must('add', site.start_spare(lost, life.unique('spare')))
    site.must('drop', '--now', lost_id)
    site.must('tweak')
    site.wait()


@operation(.5, then='finish_request')
def compare_copies(life: Life) -> None:
    """After a clean stop, nothing is locked, and all copies of each partition are equal."""
    site = life.live
    site.await_pack()
    with site.stopped():
        check_copies(site.cluster)


@operation(1, then='verify_backups pack catch_up')
def rot_record(life: Life) -> None:
    """Corrupt a record on one disk, and let `check-every` repair it."""
    site, cluster = life.live, life.live.cluster
    site.wait()
    place, oid = life.rnd.randrange(2), life.rnd.choice(sorted(site.head.state))
    cluster.terminate()
    with closing(sqlite3.connect(cluster.databases[place])) as database, database:
        database.execute('UPDATE obj SET checksum = zeroblob(16) WHERE oid = ?1 AND tid ='
                         ' (SELECT MAX(tid) FROM obj WHERE oid = ?1 AND data NOTNULL)', (oid,))
    life.say('%#x is corrupt on %s' % (oid, cluster.storages[place].name))
    site.start()
    site.wait()
    site.must('set', 'check-every', '1s')

    def is_repaired() -> bool:
        with closing(sqlite3.connect('file:%s?mode=ro' % cluster.databases[place],
                                     uri=True)) as database:
            return not database.execute(
                'SELECT 1 FROM obj WHERE checksum = zeroblob(16)').fetchone()
    primary = site.primary()
    passes = primary.log().count('the pass is complete')
    cluster.wait_log(primary, 'the pass is complete', passes + 2)     # one began after the start
    if life.rnd.random() < .5:          # else the passes meet whatever happens next
        site.must('set', 'check-every', '7d')
    cluster.terminate()
    if not is_repaired():
        raise Violation('not repaired', 'check-every has left %#x corrupt' % oid)
    site.start()
    site.wait()


@operation(1.5, then='verify_backups catch_up expire')
def lose_record(life: Life) -> None:
    """Remove the current record of an object from one disk.  Until the operator has repaired it,
    backups and standbys may fail, but must not take it for deleted."""
    site, cluster = life.live, life.live.cluster
    site.wait()
    place, oid = life.rnd.randrange(2), life.rnd.choice(sorted(site.head.state))
    cluster.terminate()
    with closing(sqlite3.connect(cluster.databases[place])) as database, database:
        database.execute('DELETE FROM obj WHERE oid = ?1 AND tid ='
                         ' (SELECT MAX(tid) FROM obj WHERE oid = ?1)', (oid,))
    life.say('%s lacks %#x' % (cluster.storages[place].name, oid))
    site.start()
    life.damaged = True
    life.one_of(['full_backup', 'full_backup', 'back_up'])
    if life.one_of(['follow']):
        poll(lambda: life.other.last_tid() == site.head.tid, 2, .05)
        life.offered_by(life.other)
    life.damaged = False

    primary = site.primary()
    ended = primary.log().count('has finished')
    site.must('check', ':' + site.node_id(cluster.storages[1 - place]))
    cluster.wait_log(primary, 'has finished', ended + 1)
    wait_for(lambda: all(len(copies) == 2 for copies in PartitionTable.unpack(
        cluster.describe().table).readable), 'the copy is repaired', DEADLINE, .02)
    site.wait()


@operation(1, then='finish_request back_up catch_up pack')
def replace_disk(life: Life) -> None:
    """Give a storage an empty disk during maintenance: it then takes the old one's place."""
    site, cluster = life.live, life.live.cluster
    site.wait()
    storage = cluster.storages[life.rnd.randrange(2)]
    old = site.node_id(storage)
    site.must('set', 'rebuild-after', '1s')
    site.must('maintenance', storage.name)
    storage.kill()
    site.erase(storage)
    life.one_of(['commit', 'blob', 'delete'])
    cluster.start([storage])
    site.must('maintenance', old, '--end')
    life.one_of(['commit', 'begin_request', 'back_up'])
    wait_for(lambda: old not in [node.id for node in cluster.describe().nodes],
             old + ' is replaced', DEADLINE, .05)
    life.say('%s has replaced %s' % (site.node_id(storage), old))
    site.must('set', 'rebuild-after', '15m')
    site.wait()
