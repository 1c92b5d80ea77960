"""Which neoserver of the cluster writes a backup, and the cluster's claims to its backups
(docs/design/server.md, "Who writes the backup")."""
from collections.abc import Callable
from typing import NamedTuple

from ....cluster.nodes.context import Gathering
from ....cluster.nodes.node import Node
from ....cluster.notes.declared import WRITER_CLAIMS, NotedClaim
from ....cluster.writer_claims import merged
from ....protocol.limits import MAX_WRITER_CLAIMS, WRITER_TURN
from ....protocol.packets import ClaimBackup, ConfirmTerm
from ....protocol.types import NodeKind, TurnRequest, WriterClaim
from ...leading.still_primary import Confirmation
from ...members import Members
from ...notes import Notes
from ...tables import Tables

MAX_TURNS = 2 * MAX_WRITER_CLAIMS       # a place without a record has a turn too


class Holder(NamedTuple):
    member: str
    until: float


class BackupTurns:

    def __init__(self, node: Node, members: Members, tables: Tables, notes: Notes,
                 confirmation: Confirmation) -> None:
        self._node = node
        self._members = members
        self._tables = tables
        self._notes = notes
        self._confirmation = confirmation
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

    def apply(self, request: ClaimBackup) -> None:
        self._move_turn(request.member, request.key, TurnRequest(request.turn))
        self.claims = merged(self.claims, request.saved)
        if request.new is not None and self.holder(request.key) == request.member:
            self.claims = merged(self.claims, [request.new], wins_tie=True)
            self._writers[request.new.site] = request.member
        self._write_note()

    def _move_turn(self, member: str, key: str, request: TurnRequest) -> None:
        may_have_it = self.holder(key) in ('', member)
        if request is TurnRequest.RELEASE and may_have_it:
            self._holders.pop(key, None)
        elif request is TurnRequest.INSIST or request is TurnRequest.ASK and may_have_it:
            self._holders[key] = Holder(member, self._node.now + WRITER_TURN)
            by_end = sorted(self._holders.items(), key=lambda item: item[1].until)
            self._holders = dict(by_end[-MAX_TURNS:])

    def when_shared(self, then: Callable[[], None]) -> None:
        """Call `then` once the next primary would know the present claims.  It would take a token
        that only the backup has for that of another cluster."""
        # On each connection, the question follows the note.
        question = ConfirmTerm(self._tables.in_force.term)
        storages = [peer for peer in self._members.obedient() if peer.kind == NodeKind.STORAGE]
        Gathering(self._node, dict.fromkeys(storages, question),
                  lambda node, answers: self._confirmation.ask(then))
