"""What packet handlers and `Serving` may use of the master.  Parts do not import this module: each
is given what it needs when node.py creates it."""
from abc import ABC, abstractmethod
from collections.abc import Callable

from ..cluster.nodes.node import Node, Peer, Refused
from ..cluster.table.partition_table import read_only_text
from ..protocol.limits import Amounts
from ..protocol.types import ErrorCode, Problem
from .acknowledged import Acknowledged
from .activity import Activity, AllVitals, ConflictHistory
from .alert_turns import SentAlerts
from .announcements import Announcements
from .cluster import Cluster
from .floor import FloorKeeper
from .import_progress import Imports
from .invalidations import Invalidations
from .last_backup import Backups
from .leading.candidate import Candidate
from .leading.election import Election
from .leading.hand_over import HandOver
from .leading.links import Links
from .leading.membership import Membership
from .leading.peer_masters import PeerMasters
from .leading.redirection import Redirection
from .leading.state import State
from .leading.voter import Voter
from .members import Members
from .notes import Notes
from .roster import Roster
from .serving.history.truncation import Order
from .serving.reachability.delay_probes import DelayProbes
from .starting.creation import Creation
from .starting.fresh_start import FreshStart
from .starting.recovery import Recovery
from .starting.start_requests import StartRequests
from .status import PRIMARY, Status
from .stopping import Stopping
from .storages import Storages
from .tables import Tables


class MasterBase(Node, ABC):
    """The parts that outlast a term, and the changes of phase that a handler may cause."""

    amounts: Amounts
    idle_timeout: float
    vote_timeout: float
    verifies_addresses: bool
    adds_copies: bool
    refusal: str

    # What it knows.
    state: State
    cluster: Cluster
    fellows: PeerMasters
    members: Members
    status: Status
    tables: Tables
    membership: Membership
    storages: Storages
    roster: Roster
    sent_alerts: SentAlerts
    announcements: Announcements
    invalidations: Invalidations
    activity: Activity
    conflicts: ConflictHistory
    acknowledged: Acknowledged
    vitals: AllVitals
    delays: DelayProbes
    notes: Notes
    floor: FloorKeeper
    imports: Imports
    backups: Backups
    truncations: list[Order]

    # How a term starts and ends.
    voter: Voter
    candidate: Candidate
    start_requests: StartRequests
    creation: Creation
    fresh_start: FreshStart
    recovery: Recovery
    redirection: Redirection
    links: Links
    election: Election
    hand_over: HandOver
    stopping: Stopping

    @property
    def term(self) -> int:
        return self.candidate.term

    @property
    def leads(self) -> bool:
        """Has it asked for a term, as the last one as far as it knows?"""
        return self.candidate.leads

    @property
    def serves(self) -> bool:
        return self.phase in PRIMARY

    @property
    def reason(self) -> str:
        """Why the cluster does not run."""
        return self.status.reason

    def check_writable(self) -> None:
        """Raise Refused if the newest table makes this cluster read-only."""
        if self.tables.newest.read_only:
            raise Refused(ErrorCode.READ_ONLY, read_only_text(self.tables.newest))

    def check_no_change(self) -> None:
        """Raise Refused while a table is uncommitted, or a truncation is in progress."""
        if self.tables.pending or self.truncations:
            raise Refused(ErrorCode.NOT_READY, 'another change is in progress')

    @abstractmethod
    def save_reports(self) -> None: ...

    @abstractmethod
    def report_clock(self, found: list[Problem]) -> None: ...

    @abstractmethod
    def admit_newcomer(self, peer: Peer) -> None: ...

    @abstractmethod
    def leave_behind(self, peer: Peer) -> None: ...

    @abstractmethod
    def consider(self) -> None: ...

    @abstractmethod
    def begin_again(self, reason: str, recover: Callable[[], None] | None = None) -> None: ...

    @abstractmethod
    def recover(self) -> None: ...

    @abstractmethod
    def forget_cluster(self) -> None: ...

    @abstractmethod
    def stand(self, ahead: int = 1) -> None: ...

    @abstractmethod
    def step_down(self, reason: str) -> None: ...

    @abstractmethod
    def unled(self, reason: str) -> None: ...
