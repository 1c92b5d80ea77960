"""Which neoserver of the cluster writes a backup, and the cluster's claims to its backups
(docs/design/server.md, "Who writes the backup")."""
from collections.abc import Callable
from typing import NamedTuple

from ....cluster.nodes.node import Node
from ....cluster.notes.declared import WRITER_CLAIMS, NotedClaim
from ....cluster.writer_claims import merged
from ....protocol.limits import MAX_WRITER_CLAIMS, WRITER_TURN
from ....protocol.packets import ClaimBackup
from ....protocol.types import TurnRequest, WriterClaim
from ...leading.still_primary import Confirmation
from ...members import Members
from ...notes import Notes

MAX_TURNS = 2 * MAX_WRITER_CLAIMS       # a place without a record has a turn too


class Holder(NamedTuple):
    member: str
    until: float
    is_wanted: bool = False     # another member has asked for this turn too


class BackupTurns:
    """`flush(then)` makes the notes durable."""

    def __init__(self, node: Node, members: Members, notes: Notes, confirmation: Confirmation,
                 flush: Callable[[Callable[[], None]], None]) -> None:
        self._node = node
        self._members = members
        self._notes = notes
        self._confirmation = confirmation
        self._flush = flush
        self._holders: dict[str, Holder] = {}
        self._writers: dict[str, str] = {}      # by site: the member that has noted its claim
        self.claims: tuple[WriterClaim, ...] = ()
        self._read_note()

    def _read_note(self) -> None:
        noted = []
        for site, beat, token, next_token, rival, member in self._notes.read(WRITER_CLAIMS):
            if site:
                noted.append(WriterClaim(site, beat, token, next_token, rival))
                self._writers[site] = member
        self.claims = merged((), noted)
        # A failover does not move the backup.  A lone server may have a new name at each start.
        if self._members.fellows:
            for site, member in self._writers.items():
                self._holders[site] = Holder(member, self._node.now + WRITER_TURN)

    def _write_note(self) -> None:
        self._writers = {claim.site: self._writers.get(claim.site, '') for claim in self.claims}
        self._notes.put(WRITER_CLAIMS, *[NotedClaim(*claim, self._writers[claim.site])
                                         for claim in self.claims])

    def holder(self, key: str) -> str:
        """Return the member that has this turn, or ''."""
        found = self._holders.get(key)
        if found is None or found.until <= self._node.now:
            return ''
        return found.member

    def is_wanted(self, key: str) -> bool:
        return any(holder.is_wanted for name, holder in self._holders.items() if name == key)

    def apply(self, request: ClaimBackup) -> None:
        self._move_turn(request.member, request.key, TurnRequest(request.turn))
        self.claims = merged(self.claims, request.saved)
        if request.new is not None and self.holder(request.key) == request.member:
            self.claims = merged(self.claims, [request.new], wins_tie=True)
            self._writers[request.new.site] = request.member
        self._write_note()

    def _move_turn(self, member: str, key: str, request: TurnRequest) -> None:
        is_free = self.holder(key) in ('', member)
        holder = self._holders.get(key, Holder(member, 0))
        if holder.member != member:
            holder = holder._replace(is_wanted=True)
        if request is TurnRequest.RELEASE and is_free:
            holder = holder._replace(until=0)
        elif request is TurnRequest.INSIST or request is TurnRequest.ASK and is_free:
            holder = holder._replace(member=member, until=self._node.now + WRITER_TURN)
        self._holders[key] = holder
        by_end = sorted(self._holders.items(), key=lambda item: item[1].until)
        self._holders = dict(by_end[-MAX_TURNS:])

    def when_shared(self, then: Callable[[], None]) -> None:
        """Call `then` once the next primary would know the present claims, even after a power cut.
        It would take a token that only the backup has for that of another cluster."""
        if self._members.fellows:
            self._flush(lambda: self._confirmation.ask(then))
        else:
            then()                      # no other member can run the cluster without this one
