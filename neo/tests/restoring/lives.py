"""The life of a site: what happens to it, and which state its applications saw at each moment.

The truth is only remembered.  Nothing here knows how a time is looked up."""
from bisect import bisect_right
from collections.abc import Callable
from copy import copy
from dataclasses import dataclass, field
from math import inf
from random import Random

from neo.backup.saving.restored_from import record_of
from neo.backup.store.branches import Branch, Time
from neo.cluster.ids import tid_at
from neo.cluster.table.timeline_ids import Event, start_of
from neo.protocol.types import MAX_TID
from neo.restoring.backups import described
from neo.restoring.catalog import Catalog

from ..locations import located
from .model_backup import MemoryDirectory, Run
from .model_cluster import Cluster

BIRTH = 1_800_000_000           # in Unix time
MINUTE = 60
HOUR = 3600
DOWN = 0                        # as a state: the site serves nothing, or is empty

# Why no backup can show that the site has had another state meanwhile:
RETURN_TO_SIDE = 'a snapshot rollback has left a later side, which therefore looks like a clone'
UNSEEN_ROLLBACK = 'a snapshot rollback has removed only changes that no backup had seen'
UNSEEN_CLONE = 'a clone has continued the backup, and the site has not forked it since'
NEVER_ARRIVED = 'the other site has removed commits that never reached the standby'
PROMOTION_BY_2_7 = 'NEO 2.7 records the promotion of a lagging standby as it does a switchover'
FORCED_START_WITH_2_7 = 'neobackup 2.7 records no forced start that is unaware of its loss'
RESTORE_BY_2_7 = 'NEO 2.7 does not record when a restore has finished, nor from which cluster'


def second(time: float) -> Time:
    return Time(tid_at(int(time)), tid_at(int(time) + 1) - 1)


@dataclass
class Stretch:
    """From `start` to `end`, applications saw the state after the transaction `state`."""
    start: float
    state: int
    directory: MemoryDirectory          # of the cluster that was the site
    history: bytes                      # its timeline
    is_local: bool                      # that cluster itself took the commits
    drill_state: int = 0                # what the applications of a drill saw meanwhile
    end: float = inf
    next_commit: int = 0                # that ended it
    ends_by_command: bool = False       # a truncation or a restore
    is_end_reported: bool = False       # a later run has seen the cluster
    runs: list[tuple[float, int]] = field(default_factory=list)     # their times, and branches
    awaits_restore: bool = False        # into a new cluster, which exists already
    excuse: str = ''                    # why NEO cannot know that the site ever had it


class Life:
    """Each public method that is named after an event lets some time pass before it acts."""

    def __init__(self, seed: int = 0, clock_error: float = 0, is_2_7: bool = False,
                 is_regular: bool = True) -> None:
        self.rnd = Random(seed)
        self.clock_error = clock_error          # no clock is wrong by more
        self._is_regular = is_regular
        self.now = BIRTH + .5
        self.cluster_offset = 0.0
        self.backup_offset = 0.0
        self.backup_is_2_7 = is_2_7
        self.has_used_2_7 = is_2_7
        self.cluster = Cluster(self.rnd, self.now, is_2_7)
        self.directories = [MemoryDirectory('cluster-1')]
        self.stretches: list[Stretch] = []
        self.log: list[str] = []
        self.names = {DOWN: 'nothing'}          # of the states
        self.upstream: tuple[int, ...] | None = None    # the tids of the other site, if active
        self.is_in_drill = False
        self.snapshot: tuple[float, Cluster] | None = None
        self.survivor: tuple[Cluster, MemoryDirectory] | None = None
        self.before_restore = 0
        self.rivalries: list[list[float]] = []  # periods in which another cluster may seem the site
        self.upheavals = 0                      # events that may change an answer
        self.has_hidden_clone = False           # only a clone has been backed up since it began
        self.commits_of_clones: set[int] = set()
        self.busy_seconds: set[int] = set()     # in which something has happened
        self._last_fork = 0.0
        self._seen_since_snapshot = False
        self._remember(DOWN)

    @property
    def directory(self) -> MemoryDirectory:
        return self.directories[-1]

    @property
    def clock(self) -> float:
        return self.now + self.cluster_offset

    def catalog(self) -> Catalog:
        return [described(located(it.name), it) for it in self.directories if it.branches]

    def stretches_between(self, first: float, last: float) -> list[Stretch]:
        return [it for it in self.stretches if it.start <= last and first < it.end]

    def story(self) -> str:
        return '\n'.join(self.log)

    # -- time and truth ---------------------------------------------------------------------------
    def moment(self) -> float:
        """Return a time between the last event and the next one."""
        return self.now + MINUTE

    def idle_night(self) -> None:
        self._event('idle night')
        self.now += 12 * HOUR

    def _event(self, text: str, *states: int) -> None:
        if self._is_regular:
            self.now += 1000
        else:
            self.now += self.rnd.choice([3, 100, 1000, 1000, 10000]) * self.rnd.uniform(.5, 1.5)
        self.busy_seconds.add(int(self.now))
        self._note(text, *states)

    def _note(self, text: str, *states: int) -> None:
        names = tuple(self.names[state] for state in states)
        self.log.append('%9.1f  %s' % (self.now - BIRTH, text % names))

    def _remember(self, state: int, is_commit: bool = False, is_command: bool = False) -> None:
        if self.stretches:
            former = self.stretches[-1]
            former.end = self.now
            former.next_commit = state if is_commit else 0
            former.ends_by_command = is_command
        is_local = self.upstream is None
        drill_state = self.cluster.last if self.is_in_drill else 0
        self.stretches.append(
            Stretch(self.now, state, self.directory, self.cluster.history, is_local, drill_state))

    def _new_tid(self, after: int, text: str) -> int:
        self._event(text + ' c%d' % len(self.names))
        tid = max(tid_at(self.clock), after + self.rnd.randrange(1000, 10 ** 6))
        self.names[tid] = 'c%d' % len(self.names)
        return tid

    # -- the cluster ------------------------------------------------------------------------------
    def commit(self) -> int:
        tid = self._new_tid(self.cluster.given, 'commit')
        self.cluster.append((tid,))
        self._remember(tid, is_commit=True)
        return tid

    def migrate(self, count: int) -> None:
        """Import what another database has committed, before or after this cluster was created."""
        self.upstream = ()
        for _ in range(count):
            self.commit_upstream()
        self._event('the history is migrated')
        if not self.directory.branches and not self.cluster.tids:
            self.cluster = Cluster(self.rnd, self.clock, self.cluster.is_2_7)
        self.cluster.append(self.upstream, is_import=True)
        self.upstream = None

    def pack(self, tid: int, prunes: bool = False) -> None:
        self._event('pack to %s' + (', and prune' if prunes else ''), tid)
        self.cluster.pack(tid, prunes)

    def truncate(self, tid: int) -> None:
        self._event('truncate to %s', tid)
        self.cluster.truncate(tid, Event.TRUNCATION, self.clock)
        self._remember(tid, is_command=True)

    def force_start(self, tid: int, knows_of_loss: bool = True) -> None:
        cluster = self.cluster
        if tid == cluster.last and knows_of_loss:
            self._event('forced start that loses nothing')
            cluster.force_start(MAX_TID, 0, self.clock)
            return
        self._event('forced start at %s' + ', unaware of later tids' * (not knows_of_loss), tid)
        for stretch in self.stretches:
            if not knows_of_loss and stretch.state > tid and stretch.state in cluster.tids:
                stretch.excuse = stretch.excuse or FORCED_START_WITH_2_7
        cluster.force_start(tid, cluster.given if knows_of_loss else tid, self.clock)
        self._remember(tid)

    def set_clocks(self, cluster: float, backup: float) -> None:
        self._event('the clocks are ahead by %d s (cluster) and %d s (backup)' % (cluster, backup))
        self.cluster_offset = cluster
        self.backup_offset = backup

    def set_releases(self, primary_is_2_7: bool, backup_is_2_7: bool) -> None:
        self._event('NEO 2.7: primary %s, neobackup %s' % (primary_is_2_7, backup_is_2_7))
        self.cluster.is_2_7 = primary_is_2_7
        self.backup_is_2_7 = backup_is_2_7
        self.has_used_2_7 |= primary_is_2_7 or backup_is_2_7

    # -- backups ----------------------------------------------------------------------------------
    def back_up(self, is_full: bool = False, makes_default: bool = False) -> None:
        self._event('backup' + ' --full' * is_full + ' --make-default' * makes_default)
        self._run(self.cluster, self.directory, is_full, makes_default)
        self.has_hidden_clone = False
        if self.snapshot:
            _, saved = self.snapshot
            cuts = [cut for cut in self.cluster.cuts[len(saved.cuts):] if cut.tid != MAX_TID]
            self._seen_since_snapshot |= bool(cuts) or saved.last != self.cluster.last
        for stretch in self.stretches[:-1]:
            stretch.is_end_reported |= stretch.directory is self.directory
        if self.cluster.is_active and not self.cluster.is_migrating:
            self.stretches[-1].runs.append((self.now, self.directory.branches[-1].number))
        if makes_default:
            self.upheavals += 1
            for rivalry in self.rivalries:
                rivalry[1] = min(rivalry[1], self.now)

    def _run(self, cluster: Cluster, directory: MemoryDirectory, is_full: bool = False,
             makes_default: bool = False) -> None:
        sides = len(directory.sides)
        saved = {tid for branch in directory.branches[-1:] for tid in directory.tids(branch)}
        run = Run(directory, cluster, self.now + self.backup_offset, self.backup_is_2_7)
        recorded = directory.timelines.read()
        run.save(self.clock, is_full, makes_default)
        # A timeline that NEO 2.7 has begun may be discovered only now, like a fork.
        discovered = set(directory.timelines.read().branch_points) - set(recorded.branch_points)
        if any(point.is_forced and not start_of(point.history) for point in discovered):
            self.upheavals += 1
        own = run.copying.tips.own_branch(cluster.state(0))
        self.log[-1] += ': branch %d' % own.number
        if own.is_rejected and cluster is self.cluster:
            self.log[-1] += ', which is rejected'
            self.rivalries.append([0, inf])
        # Without a record, a new cluster may have begun at any time after the restored point.
        if not sides and self.has_used_2_7:
            self.upheavals += 1
        if 0 < sides < len(directory.sides):
            self.log[-1] += ', a fork'
            self._last_fork = self.now
            self.upheavals += 1
            # A forced start that loses saved commits looks like a clone.
            common = max(saved.intersection(cluster.tids), default=DOWN)
            start = min([it.start for it in self.stretches if it.state == common], default=0)
            self.rivalries.append([start, inf])

    def expire(self, copy: int) -> None:
        self._event('full backup %d expires' % copy)
        if any(it.is_rejected for it in self.directory.branches if it.copy == copy):
            self.rivalries.append([0, self.directory.decisions.latest.time])
        self.directory.remove_copy(copy)
        self.upheavals += 1

    def consolidate(self, branch: Branch, horizon: int) -> None:
        self._event('branch %d expires before %%s' % branch.number, horizon)
        self.directory.consolidate(branch, horizon)
        self.upheavals += 1

    # -- restores ---------------------------------------------------------------------------------
    def holder_of(self, tid: int) -> tuple[MemoryDirectory, Branch] | None:
        for directory in reversed(self.directories):
            for branch in reversed(directory.branches):
                if tid in directory.states(branch):
                    return directory, branch
        return None

    def restore(self, tid: int, erases: bool = False, is_abandoned: bool = False) -> str:
        """Restore in place, and return the method.  Like the command, this backs up first."""
        cluster = self.cluster
        if cluster.tids and self.stretches[-1].state != DOWN:
            self.back_up()
            self.before_restore = cluster.last
        directory, branch = self.holder_of(tid)
        wanted = {it for it in directory.tids(branch) if it <= tid}
        kept = max(wanted.intersection(cluster.tids), default=0)
        is_packed = kept < max([cluster.packed, *[hole.stop for hole in branch.packed_holes()]])
        if erases or is_packed or directory is not self.directory or cluster.is_2_7 and kept < tid:
            kept = 0
        if kept == tid:
            self._event('restore %s by a rollback', tid)
            cluster.truncate(tid, Event.ROLLBACK, self.clock)
            self._remember(tid, is_command=True)
            return 'rollback'
        self._event('begin to restore %s, keeping %s', tid, kept)
        cluster.truncate(kept, Event.RESTORE, self.clock)
        self._remember(DOWN, is_command=True)
        self._copy(tid, is_abandoned)
        return 'append' if kept else 'erasure'

    def restore_by_hand(self, tid: int) -> None:
        self.truncate(0)
        self._copy(tid)

    def _copy(self, tid: int, is_abandoned: bool = False) -> None:
        cluster = self.cluster
        directory, branch = self.holder_of(tid)
        tids = tuple(it for it in directory.tids(branch) if it <= tid)
        if is_abandoned:
            self._event('the restore is abandoned')
            cluster.append(tids[:-1], is_import=True)
            return
        self._event('the restore of %%s from branch %d of %s finishes'
                    % (branch.number, directory.name), tid)
        cluster.restored_from = record_of(branch, tid)
        cluster.append(tids)
        stops = [hole.stop for hole in branch.packed_holes() if hole.start <= tid]
        cluster.packed = max([cluster.packed, *stops])
        cluster.pruned = max(cluster.pruned, branch.absent)
        cluster.finish_restore(self.clock)
        self._remember(tid)

    def lose_disk(self, tid: int, lives_on: bool = False) -> None:
        """Restore into a new cluster.  The old one may only have seemed lost."""
        self._event('the cluster is given up, but lives on' if lives_on else 'the disk is lost')
        self.survivor = (self.cluster, self.directory) if lives_on else None
        if not lives_on:
            self._remember(DOWN)
        self.snapshot = None
        self._event('a new cluster is created')
        self._remember(self.stretches[-1].state)
        self.stretches[-1].awaits_restore = True
        self.cluster = Cluster(self.rnd, self.clock, self.cluster.is_2_7)
        self.directories.append(MemoryDirectory('cluster-%d' % len(self.log)))
        self._copy(tid)

    def back_up_survivor(self, commits: bool) -> None:
        cluster, directory = self.survivor
        if commits:
            cluster.append((self._new_tid(cluster.given, 'the old cluster commits'),))
        self._event('backup of the old cluster')
        self._run(cluster, directory)
        self.rivalries.append([max(it.end for it in self.stretches if it.directory is directory),
                               self.now])
        self.upheavals += 1

    def delete_earlier(self, directory: MemoryDirectory) -> None:
        self._event('the backup of %s is deleted' % directory.name)
        self.directories.remove(directory)
        self.survivor = None
        self.upheavals += 1

    # -- snapshots --------------------------------------------------------------------------------
    def take_snapshot(self) -> None:
        self._event('snapshot')
        self.snapshot = self.now, copy(self.cluster)
        self._seen_since_snapshot = False

    def roll_back_snapshot(self) -> None:
        self._event('the snapshot is rolled back')
        time, self.cluster = self.snapshot
        self.snapshot = None
        self.rivalries.append([time, inf])
        self._remember(self.cluster.last)
        for stretch in self.stretches[:-1]:
            if stretch.start > time and not self._seen_since_snapshot:
                stretch.excuse = UNSEEN_ROLLBACK
            elif stretch.start > time and self._last_fork > time:
                stretch.excuse = RETURN_TO_SIDE

    def back_up_clone(self, commits: bool) -> None:
        time, saved = self.snapshot
        clone = saved.clone()
        if commits:
            clone.append((self._new_tid(clone.given, 'a clone of the snapshot commits'),))
            self.commits_of_clones.add(clone.last)
        self._event('backup of the clone')
        self._run(clone, self.directory)
        self.snapshot = None
        self.rivalries.append([time, inf])
        self.has_hidden_clone = True

    # -- a second site ----------------------------------------------------------------------------
    def become_standby(self, kept: int) -> None:
        """Let the other site go on from `kept`: by a switchover, or else by a takeover."""
        self._event('the other site becomes active at %s', kept)
        self.upstream = self.cluster.tids[:bisect_right(self.cluster.tids, kept)]
        self.cluster.is_active = False
        self.snapshot = None
        self._remember(kept)

    def commit_upstream(self) -> int:
        tid = self._new_tid(max([self.cluster.given, *self.upstream]), 'the other site commits')
        self.upstream += (tid,)
        self._remember(tid, is_commit=True)
        return tid

    def truncate_upstream(self, tid: int) -> None:
        self._event('the other site truncates to %s', tid)
        removed = self.upstream[bisect_right(self.upstream, tid):]
        self.upstream = self.upstream[:bisect_right(self.upstream, tid)]
        if set(removed).isdisjoint(self.cluster.tids):
            for stretch in self.stretches:
                if stretch.state in removed and not stretch.is_local:
                    stretch.excuse = NEVER_ARRIVED
        self._remember(tid)

    def replicate(self) -> None:
        """Let the standby catch up.  That ends a drill."""
        cluster = self.cluster
        self._event('the standby catches up')
        if self.is_in_drill or cluster.last not in self.upstream:
            kept = max(set(cluster.tids) & set(self.upstream), default=0)
            self._note('it truncates to %s', kept)
            cluster.truncate(kept, Event.FOLLOWING, self.clock)
        cluster.append(self.upstream)
        if self.is_in_drill:
            self.is_in_drill = False
            self._remember(self.upstream[-1])

    def begin_drill(self) -> None:
        self._event('a drill begins')
        self._excuse_lag()
        self.cluster.truncate(self.cluster.last, Event.PROMOTION, self.clock)
        self.is_in_drill = True
        self._remember(self.upstream[-1])

    def commit_in_drill(self) -> int:
        tid = self._new_tid(self.cluster.given, 'the drill commits')
        self.cluster.append((tid,))
        self._remember(self.upstream[-1])
        return tid

    def take_over(self) -> None:
        self._event('takeover')
        self._excuse_lag()
        self._become_active(Event.PROMOTION)

    def switch_over(self) -> None:
        self.replicate()
        self._event('switchover')
        self._become_active(Event.SWITCHOVER)

    def _excuse_lag(self) -> None:
        for stretch in self.stretches:
            if self.cluster.is_2_7 and not stretch.is_local and stretch.state > self.cluster.last:
                stretch.excuse = PROMOTION_BY_2_7

    def _become_active(self, event: Event) -> None:
        self.cluster.truncate(self.cluster.last, event, self.clock)
        self.cluster.is_active = True
        self.upstream = None
        self._remember(self.cluster.last)


Choice = tuple[str, float, Callable[[], object]]        # a kind of event, its weight, and itself
THEMES = 'packs', 'expiry', 'forced starts', 'lost disks', 'snapshots', 'second site', 'releases'


class RandomLife(Life):
    """Each life has only some themes, so that their events meet often."""

    def __init__(self, seed: int) -> None:
        rnd = Random(~seed)
        self._themes = {theme for theme in THEMES if rnd.random() < .3}
        is_2_7 = 'releases' in self._themes and rnd.random() < .6
        super().__init__(seed, rnd.choice([0, 0, 0, 0, 0, 4, 600, 20000]), is_2_7, False)
        self._note('NEO 2.7' if is_2_7 else 'NEO 2.8')
        self.kinds: list[str] = []
        if rnd.random() < .15:
            self.migrate(3)
            self.kinds.append('migration')
        else:
            self.commit()

    def step(self) -> None:
        choices = self._usual()
        if self.upstream is None:
            choices += self._of_active_site()
        else:
            choices += self._of_standby()
        (kind, _, act), = self.rnd.choices(choices, [weight for _, weight, _ in choices])
        self.kinds.append(kind)
        act()

    def _flip(self) -> bool:
        return self.rnd.random() < .5

    def _recent(self, tids: tuple[int, ...]) -> int:
        """Return one of the last tids to which the cluster can be truncated."""
        return self.rnd.choice([tid for tid in tids[-4:] if tid >= self.cluster.packed])

    def _saved(self) -> int:
        directory = self.rnd.choice([it for it in self.directories if it.branches])
        return self.rnd.choice(directory.states(self.rnd.choice(directory.branches))[-3:])

    def _usual(self) -> list[Choice]:
        directory = self.directory
        choices = [('backup', 6, self.back_up), ('idle night', 1, self.idle_night),
                   ('full backup', 2 if 'expiry' in self._themes else .4,
                    lambda: self.back_up(is_full=True))]
        if self.clock_error:
            choices.append(('wrong clock', 3, self._shift_clocks))
        if 'releases' in self._themes:
            choices.append(('other release', 2,
                            lambda: self.set_releases(self._flip(), self._flip())))
        if directory.undecided:
            choices.append(('decision', 6, lambda: self.back_up(makes_default=True)))
        elif 'expiry' in self._themes and directory.branches and not directory.unconfirmed:
            oldest = directory.branches[0]
            if oldest.copy != directory.current.copy and oldest not in directory.continued:
                choices.append(('expiry', 4, lambda: self.expire(oldest.copy)))
            forks = [it.origin.fork for it in directory.branches if it.origin.parent]
            if tids := [tid for tid in directory.states(oldest) if tid <= min(forks or [inf])]:
                choices.append(('consolidation', 1,
                                lambda: self.consolidate(oldest, self.rnd.choice(tids))))
        if self.survivor:
            choices.append(('old cluster', 3, lambda: self.back_up_survivor(self._flip())))
        if len(self.directories) > 1 and directory.branches:
            choices.append(('deletion', .7,
                            lambda: self.delete_earlier(self.rnd.choice(self.directories[:-1]))))
        return choices

    def _of_active_site(self) -> list[Choice]:
        tids = self.cluster.tids
        choices = [('commit', 8, self.commit),
                   ('truncation', 1.5, lambda: self.truncate(self._recent(tids)))]
        if 'packs' in self._themes:
            choices.append(('pack', 2, lambda: self.pack(self._recent(tids), self._flip())))
        if 'forced starts' in self._themes:
            choices.append(('forced start', 2,
                            lambda: self.force_start(self._recent(tids), self._flip())))
        if 'second site' in self._themes:
            choices.append(('standby', 4, lambda: self.become_standby(self._recent(tids[-2:]))))
        if 'snapshots' in self._themes and not self.snapshot:
            choices.append(('snapshot', 6, self.take_snapshot))
        if self.snapshot:
            choices.append(('snapshot rollback', 3, self.roll_back_snapshot))
        if not self.directory.branches:
            return choices
        if self.snapshot:
            choices.append(('clone', 1.5, lambda: self.back_up_clone(self._flip())))
        choices += [('restore', 2, self._restore),
                    ('restore by hand', .5, lambda: self.restore_by_hand(self._saved())),
                    ('abandoned restore', .4, self._abandon_restore)]
        if self.holder_of(self.before_restore):
            choices.append(('undoing', 2, lambda: self.restore(self.before_restore)))
        if 'lost disks' in self._themes and not self.has_hidden_clone:
            choices.append(('lost disk', 3,
                            lambda: self.lose_disk(self._saved(), self.rnd.random() < .3)))
        return choices

    def _of_standby(self) -> list[Choice]:
        choices = [('commit upstream', 6, self.commit_upstream), ('replication', 4, self.replicate)]
        if self.is_in_drill:
            return [*choices, ('commit in drill', 4, self.commit_in_drill)]
        choices += [('switchover', 1.5, self.switch_over),
                    ('truncation upstream', 1,
                     lambda: self.truncate_upstream(self._recent(self.upstream)))]
        if self.cluster.last in self.upstream:
            choices += [('drill', 2, self.begin_drill), ('takeover', 2, self.take_over)]
        return choices

    def _restore(self) -> None:
        self.kinds.append(self.restore(self._saved(), erases=self.rnd.random() < .2))

    def _abandon_restore(self) -> None:
        self.restore(self._saved(), erases=self._flip(), is_abandoned=True)
        if self.stretches[-1].state == DOWN:
            self.restore(self._saved(), erases=self._flip())

    def _shift_clocks(self) -> None:
        offsets = [self.rnd.choice([-1, 0, 1]) * self.clock_error for _ in range(2)]
        self.set_clocks(*offsets)
