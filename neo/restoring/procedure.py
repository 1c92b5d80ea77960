"""The steps of every restore, after `resolve` has found its point (docs/design/restores.md).

    plan(point, target)     only reads, and refuses whatever would stop the restore later
    execute(plan, consent)  removes nothing before the consent, and resumes if it is repeated
"""
from abc import ABC, abstractmethod
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from ..backup.store.errors import BackupError, Damaged, DamagedContent
from ..cluster.ids import tid_text
from ..configuration.conf_syntax import UsageError
from ..copying.backup.source import BackupSource
from ..copying.endpoints import Destination
from ..protocol.types import BackupPoint
from .catalog import Point
from .copier import Copier


class Unchanged(UsageError):
    """A refusal before the first change.  A caller that has changed anything itself reports only
    `why` and `advice`."""

    def __init__(self, why: str, advice: str = '') -> None:
        super().__init__('. '.join(filter(None, [why, 'Nothing was changed', advice])))
        self.why = why
        self.advice = advice or 'Repeat this command'


def not_restorable(point: Point, error: BackupError, copier: Copier) -> Unchanged:
    """Return the refusal of a point whose verification has failed."""
    advice = '--dry-run lists the points in time'
    # A listing does not read the files of transactions, so it would not show their damage.
    if isinstance(error, Damaged) and not isinstance(error, DamagedContent):
        advice, _ = copier.adviser.latest_intact(point.backup.location)
    return Unchanged('the state at %s cannot be restored: %s' % (tid_text(point.tid), error),
                     advice)


class Method(Enum):
    NOTHING = auto()            # the target has that state
    ROLL_BACK = auto()          # remove the transactions after `kept`
    APPEND = auto()             # the same, and then copy the rest
    ERASE = auto()              # remove everything, and then copy
    COPY = auto()               # copy what an empty target, or an unfinished restore, lacks


class Undoing(NamedTuple):
    """The restore that brings the replaced data back."""
    point: BackupPoint
    state_only: bool = False    # there is no room for its history


@dataclass(frozen=True)
class Plan:
    target: 'Target'
    point: Point
    method: Method = Method.COPY
    kept: int = 0               # the target's transactions up to this one stay
    undoing: Undoing | None = None
    risks: tuple[str, ...] = ()         # what the operator has to accept, the loss included

    @property
    def removes(self) -> bool:
        return self.method in (Method.ROLL_BACK, Method.APPEND, Method.ERASE)

    @property
    def copies(self) -> bool:
        return self.method in (Method.APPEND, Method.ERASE, Method.COPY)


class Report(NamedTuple):
    plan: Plan
    result: str                 # one line


class Target(ABC):
    """By default, it is empty, or holds the beginning of the same restore."""

    how_to_empty = ''           # advice, for a restore of another point after a failure

    def __init__(self, copier: Copier) -> None:
        self.copier = copier

    def plan(self, point: Point) -> Plan:
        return Plan(self, point)

    def remove(self, plan: Plan) -> None:
        """Remove the transactions after `plan.kept`, unless the target has changed since."""
        raise NotImplementedError

    @abstractmethod
    def destination(self, source: BackupSource) -> Destination:
        """Make the target ready for the copy job."""

    def result_without_copy(self, plan: Plan) -> str:
        raise NotImplementedError


# Returns if the operator accepts the risks of the plan, and raises otherwise.
Consent = Callable[[Plan], None]


def plan(point: Point, target: Target) -> Plan:
    """Raises BackupError or UsageError if the point cannot be restored into this target."""
    return target.plan(point)


def execute(plan: Plan, consent: Consent) -> Report:
    target = plan.target
    if plan.risks:
        consent(plan)
    if plan.removes:
        assert plan.risks
        target.remove(plan)
    if not plan.copies:
        return Report(plan, target.result_without_copy(plan))
    return Report(plan, target.copier.copy(plan.point, plan.kept, target.destination,
                                           target.how_to_empty))
