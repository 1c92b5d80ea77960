"""What a site had at each moment, and which of those moments a restore must not refuse.

Each commit writes a new number, which names its state.  The model errs on the low side: NEO may
know more, but must then be right."""
from dataclasses import dataclass
from datetime import UTC, datetime


@dataclass
class Moment:
    time: datetime
    state: int
    event: str                  # the one before
    is_proven: bool = False     # a backup has recorded that the state lasted until then

    @property
    def text(self) -> str:
        return self.time.strftime('%Y-%m-%d %H:%M:%S.%f UTC')

    def __str__(self) -> str:
        return '%s (state %d, after: %s)' % (self.text, self.state, self.event)


class Model:

    def __init__(self) -> None:
        self.moments: list[Moment] = []
        self.tids: dict[int, str] = {}          # of each state
        self.intact: list[int] = []             # the cluster's states since its last pack
        self.saved: set[int] = set()
        self.last_saved = 0
        self._unproven: list[Moment] = []       # the next backup proves these by its commits
        self._ended: list[Moment] = []          # and these by the branch point of a truncation

    @property
    def state(self) -> int:
        return self.intact[-1] if self.intact else 0

    def note(self, event: str) -> Moment:
        moment = Moment(datetime.now(UTC), self.state, event)
        self.moments.append(moment)
        self._unproven.append(moment)
        return moment

    def must_restore(self, moment: Moment) -> bool:
        return moment.is_proven and moment.state in self.saved

    def restorable_states(self) -> list[int]:
        """Return the other states that a restore in place must reach: it backs up first."""
        return sorted(self.saved.union(self.intact) - {self.state})

    def restorable_moments(self) -> list[Moment]:
        states = self.restorable_states()
        provable = self._unproven + self._ended
        return [moment for moment in self.moments
                if moment.state in states and (moment.is_proven or moment in provable)]

    def commit(self, state: int, tid: str) -> None:
        self.tids[state] = tid
        self.intact.append(state)

    def back_up(self, records_time: bool = False) -> None:
        """The continuous backup saves each commit, but only now and then that none has followed."""
        self.saved.update(self.intact)
        self.last_saved = self.state
        for moment in self._unproven:
            moment.is_proven = records_time or moment.state != self.state
        for moment in self._ended:
            moment.is_proven = True
        self._unproven = [moment for moment in self._unproven if not moment.is_proven]
        self._ended = []

    def pack(self) -> None:
        # Nothing shows any more whether there were commits between the backup and the last one.
        self._unproven = [moment for moment in self._unproven if moment.state == self.state]
        self.intact = [self.state]

    def truncate(self, state: int) -> None:
        # The branch point names the last commit, but none of the others that it removes.
        if self.state in self.saved:
            self._ended += [moment for moment in self._unproven if moment.state == self.state]
        earlier = self.intact[:self.intact.index(state)]
        self._unproven = [moment for moment in self._unproven if moment.state in earlier]
        self.intact = [*earlier, state]

    def restore(self, state: int) -> None:
        """A restore in place backs up before and after it replaces the data."""
        self.back_up(records_time=True)
        if state in self.intact:
            self.truncate(state)
        else:
            self.intact = [state]
        self.back_up()

    def lose_disk(self) -> None:
        self.intact = []
        self._unproven = []
        self._ended = []
