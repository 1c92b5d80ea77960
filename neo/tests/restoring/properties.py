"""What must hold of the answers of `resolve`, given the true life of the site."""
from collections import Counter
from math import inf

from neo.cluster.ids import utc
from neo.restoring.catalog import Point
from neo.restoring.overview import overview
from neo.restoring.resolve import Fork, Offer, Refusal, Request, Resolution, resolve

from .lives import (BIRTH, DOWN, FORCED_START_WITH_2_7, RESTORE_BY_2_7, UNSEEN_CLONE, Life,
                    RandomLife, Stretch, second)

STAGES = 7, 7                   # events before each examination


class Violation(AssertionError):
    pass


def live(seed: int) -> Counter[str]:
    """Examine a random life, and return the kinds of events and of results that it has had."""
    life = RandomLife(seed)
    examiner = Examiner(life)
    for events in STAGES:
        for _ in range(events):
            life.step()
        if life.rnd.random() < .7:
            life.back_up()
        try:
            examiner.examine()
        except Violation as violation:
            raise Violation('%s\nseed %d:\n%s' % (violation, seed, life.story())) from None
    return examiner.results + Counter(life.kinds)


def kind_of(answer: Resolution) -> str:
    if isinstance(answer, Refusal):
        return 'unknown' if answer.is_unknown else 'missing'
    if isinstance(answer, Fork) and answer.undecided:
        return 'undecided'
    return type(answer).__name__


class Examiner:

    def __init__(self, life: Life) -> None:
        self._life = life
        self.results: Counter[str] = Counter()
        self._answers: dict[int, Resolution] = {}       # by Unix time
        self._upheavals = 0
        self._asked_until = float(BIRTH)

    def examine(self) -> None:
        life = self._life
        # Nothing tells a clone from the site until the site is backed up too, and a new cluster is
        # unknown until its first backup.
        if life.has_hidden_clone or not life.directory.branches:
            return
        self._catalog = life.catalog()
        self._saved = {directory: {branch.number: directory.states(branch)
                                   for branch in directory.branches}
                       for directory in life.directories}
        self._all_saved = {tid for branches in self._saved.values()
                           for tids in branches.values() for tid in tids}
        former = self._answers
        times = sorted({*former, *self._new_times()})
        self._answers = {time: resolve(Request(second(time)), self._catalog) for time in times}
        for time, answer in self._answers.items():
            self.results[kind_of(answer)] += 1
            self._check_is_true(time, answer)
            self._check_named_states(time, answer)
            if life.clock_error:
                continue
            self._check_is_fair(time, answer)
            self._check_nearest(time, answer)
            if time in former and self._upheavals == life.upheavals:
                self._check_is_stable(time, former[time], answer)
        self._upheavals = life.upheavals
        self._check_tids()
        if int(life.now) % 3 == 0:      # this takes as long as all other checks
            self._check_overview()

    def _new_times(self) -> list[int]:
        """Return a time in each new stretch, and sometimes the very second of its start."""
        life = self._life
        times = []
        for stretch in life.stretches_between(self._asked_until, life.now):
            start = max(stretch.start, self._asked_until)
            times.append(int(life.rnd.uniform(start, min(stretch.end, life.now))))
            if life.rnd.random() < .15:
                times.append(int(start))
        self._asked_until = life.now
        return [time for time in times if time + 1 < life.now]

    def _fail(self, rule: str, time: int, answer: Resolution) -> None:
        states = [self._life.names[it.state] for it in self._life.stretches_between(time, time + 1)]
        raise Violation('%s: at %d the site had %s, and the answer is %s'
                        % (rule, time - BIRTH, ' and '.join(states), self._text(answer)))

    def _text(self, answer: Resolution | None) -> str:
        if isinstance(answer, Point):
            return '%s in branch %d of %s' % (self._life.names[answer.last_tid],
                                              answer.branch.number, answer.backup.location)
        if isinstance(answer, Offer):
            return 'an offer of ' + self._text(answer.point)
        if isinstance(answer, Fork):
            return '"%s" %s' % (answer.reason, list(map(self._text, answer.candidates)))
        if isinstance(answer, Refusal):
            return '"%s" (before: %s; after: %s)' % (
                answer.reason, self._text(answer.before), self._text(answer.after))
        return 'none'

    # -- never silently wrong ---------------------------------------------------------------------
    def _check_is_true(self, time: int, answer: Resolution) -> None:
        if not isinstance(answer, Point):
            return
        error = self._life.clock_error
        if not self._may_have_had(answer.last_tid, time - error, time + 1 + error):
            self._fail('silently wrong', time, answer)

    def _may_have_had(self, state: int, first: float, last: float) -> bool:
        life = self._life
        stretches = life.stretches_between(first, last)
        if any(state in (it.state, it.drill_state) for it in stretches):
            return True
        for stretch in stretches:
            if excuse := self._excuse(stretch, state):
                self.results[excuse] += 1
                return True
        return False

    def _excuse(self, stretch: Stretch, state: int) -> str:
        """Return why NEO cannot know that the site did not have this state then."""
        life = self._life
        if state in life.commits_of_clones and len(stretch.directory.sides) == 1:
            return UNSEEN_CLONE
        if stretch.excuse == FORCED_START_WITH_2_7 and not life.has_used_2_7:
            return ''
        if (stretch.state == DOWN or stretch.awaits_restore) and life.has_used_2_7:
            restored = next((it.state for it in life.stretches_between(stretch.end, inf)
                             if it.state != DOWN), DOWN)
            if state == restored:
                return RESTORE_BY_2_7
        if life.has_used_2_7 and stretch.directory not in life.directories:
            return RESTORE_BY_2_7
        return stretch.excuse

    # -- no unfair refusal ------------------------------------------------------------------------
    def _check_is_fair(self, time: int, answer: Resolution) -> None:
        stretch, *others = self._life.stretches_between(time, time + 1)
        if others or isinstance(answer, Point) or stretch.state not in self._all_saved:
            return
        if stretch.excuse or stretch.drill_state:
            return
        if self._is_proven(stretch, time):
            self._fail('unfair refusal', time, answer)
        if isinstance(answer, Refusal) and not answer.is_unknown:
            self._fail('a backup has the state', time, answer)
        if isinstance(answer, Fork) and not answer.undecided and self._was_saved_in_time(stretch):
            if stretch.state not in [point.last_tid for point in answer.candidates]:
                self._fail('the true state is no candidate', time, answer)

    def _was_saved_in_time(self, stretch: Stretch) -> bool:
        branches = self._saved.get(stretch.directory, {})
        # Without a record, only a branch of the timeline itself says which state it had.
        timelines = {branch.origin.history for branch in stretch.directory.branches
                     if not branch.is_rejected and stretch.state in branches.get(branch.number, ())}
        is_recorded = not (self._life.has_used_2_7 or self._life.rivalries)
        if not (stretch.is_local and (is_recorded or stretch.history in timelines)):
            return False
        if self._life.rivalries and not (stretch.runs or stretch.is_end_reported):
            return False                # the fork was never discovered
        return any(stretch.state in tids for tids in branches.values())

    def _is_proven(self, stretch: Stretch, time: int) -> bool:
        """Return whether the backup of its cluster has the state, and shows how long it lasted."""
        life = self._life
        if life.has_used_2_7 or not stretch.is_local or stretch.directory.undecided:
            return False
        if any(start < stretch.end and stretch.start < end for start, end in life.rivalries):
            return False
        holders = {number: tids for number, tids in self._saved.get(stretch.directory, {}).items()
                   if stretch.state in tids
                   and number not in stretch.directory.decisions.latest.rejected}
        if any(time + 1 < run and number in holders for run, number in stretch.runs):
            return True
        if any(stretch.next_commit in tids for tids in holders.values()):
            return True
        return bool(holders) and stretch.ends_by_command and stretch.is_end_reported

    # -- answers last -----------------------------------------------------------------------------
    def _check_is_stable(self, time: int, former: Resolution, answer: Resolution) -> None:
        if isinstance(former, Point):
            if not (isinstance(answer, Point) and answer.last_tid == former.last_tid):
                self._fail('no longer %s' % self._text(former), time, answer)

    # -- what a refusal names ---------------------------------------------------------------------
    def _check_named_states(self, time: int, answer: Resolution) -> None:
        """Each state must be restorable by the options that the command prints."""
        if isinstance(answer, Refusal):
            points = [answer.before, answer.after]
        elif isinstance(answer, Fork):
            points = list(answer.candidates)
        elif isinstance(answer, Offer):
            points = [answer.point]
        else:
            points = []
            if answer.last_tid not in self._saved[answer.backup.entries][answer.branch.number]:
                self._fail('not restorable', time, answer)
        for point in filter(None, points):
            found = resolve(Request((point.tid, point.tid), point.branch.number), [point.backup])
            if not (isinstance(found, Point) and found.last_tid == point.last_tid):
                self._fail('a named state cannot be restored', time, answer)

    def _check_nearest(self, time: int, answer: Resolution) -> None:
        """No time with a known state may lie between the requested one and the named states."""
        if not isinstance(answer, Refusal):
            return
        known = [other for other, found in self._answers.items() if isinstance(found, Point)]
        earlier = max([other for other in known if other < time], default=-inf)
        later = min([other for other in known if other > time], default=inf)
        for point, first, last in (answer.before, earlier, time), (answer.after, time, later):
            if point is None and last - first == inf:
                continue
            if point is None or not self._may_have_had(point.last_tid, first, last + 1):
                self._fail('not the nearest states', time, answer)

    # -- tids, and the overview -------------------------------------------------------------------
    def _check_tids(self) -> None:
        for tid in self._all_saved:
            answer = resolve(Request((tid, tid)), self._catalog)
            if isinstance(answer, Point) and answer.last_tid == tid:
                continue
            is_rejected = all(branch.is_rejected for directory, saved in self._saved.items()
                              for branch in directory.branches if tid in saved[branch.number])
            if isinstance(answer, Refusal) and is_rejected:
                continue
            if isinstance(answer, Fork) and answer.undecided:
                continue
            raise Violation('another transaction: the tid of %s gives %s'
                            % (self._life.names[tid], self._text(answer)))

    def _check_overview(self) -> None:
        ranges = [line.removeprefix('  between ').split(' and ') for line in overview(self._catalog)
                  if line.startswith('  between ')]
        for time, answer in self._answers.items():
            text = str(utc(time))
            if time in self._life.busy_seconds or any(text in bounds for bounds in ranges):
                continue                # the overview shows only whole seconds
            if isinstance(answer, Point) and answer.last_tid >= second(time).first:
                continue                # … and not the commits of a cluster whose backup is missing
            if any(first < text < last for first, last in ranges) != isinstance(answer, Point):
                self._fail('the overview disagrees: %s' % ranges, time, answer)
