"""A member's access to its cluster's claims: in a note of the primary, and on its own volume.

The volume's copy serves while the cluster is down."""
import json
from contextlib import suppress
from functools import cached_property
from pathlib import Path

from ...cluster.addresses import readable
from ...cluster.writer_claims import merged
from ...commands.base.admins import admin_addresses
from ...commands.base.connection import Connection, connection_by_file, settings_by_file
from ...disk import exists, replace_file
from ...local.control import CONF
from ...protocol.limits import MAX_NAME
from ...protocol.packets import ClaimBackup
from ...protocol.types import TurnRequest, WriterClaim
from .right_to_write import Turn, was_writer

FILE = 'backup-writer.json'
WANTED = 'backup-is-shared'     # an empty file: another member has asked for the turn


class SavedClaims:
    """The copy on a volume."""

    def __init__(self, directory: str) -> None:
        self._path = Path(directory, FILE)

    def read(self) -> tuple[WriterClaim, ...]:
        claims = []
        try:
            for site, (beat, token, rest) in json.loads(self._path.read_bytes()).items():
                next_token, _, rival = str(rest).partition(' ')
                claims.append(WriterClaim(site, int(beat), str(token), next_token, rival))
        except (FileNotFoundError, ValueError, TypeError, AttributeError):
            return ()
        return merged((), filter(_is_valid, claims))

    def add(self, claim: WriterClaim) -> None:
        self._write(merged(self.read(), [claim], wins_tie=True))

    def _write(self, claims: tuple[WriterClaim, ...]) -> None:
        content = {}
        for claim in claims:
            rest = '%s %s' % (claim.next_token, claim.rival)
            content[claim.site] = claim.beat, claim.token, rest.rstrip()
        replace_file(self._path, json.dumps(content).encode())


def _is_valid(claim: WriterClaim) -> bool:
    """The primary would refuse others, and with them all requests of this member."""
    texts = claim.site, claim.token, claim.next_token, claim.rival
    return bool(claim.site) and 0 <= claim.beat < 1 << 62 and max(map(len, texts)) <= MAX_NAME


class Claims:
    """The `noted` claims, `turn`, `holder` and `is_serving` are as of the last `ask`."""

    def __init__(self, directory: str) -> None:
        self.saved = SavedClaims(directory)
        self.turn = Turn.OTHER
        self.holder = ''
        self.is_serving = False
        self._wanted = Path(directory, WANTED)
        self._conf = str(Path(directory, CONF))
        self.noted: tuple[WriterClaim, ...] = ()

    @cached_property
    def _admin(self) -> Connection:
        return connection_by_file(self._conf)

    @cached_property
    def _member(self) -> str:
        return readable(admin_addresses(settings_by_file(self._conf))[0])

    @property
    def is_wanted(self) -> bool:
        """Whether another member may be waiting for this one to fall silent."""
        return exists(self._wanted)

    def of(self, site: str) -> WriterClaim | None:
        claims = merged(self.noted, self.saved.read())
        return next((claim for claim in claims if claim.site == site), None)

    def latest(self) -> WriterClaim | None:
        """Return the claim to the backup that this member, or else its cluster, wrote last."""
        claims = [*filter(was_writer, self.noted), *filter(was_writer, self.saved.read())]
        return self.of(claims[-1].site) if claims else None

    def ask(self, key: str, request: TurnRequest, new: WriterClaim | None = None,
            waits: bool = False) -> None:
        """Exchange claims with the primary.  `key` names the turn.  A request that `waits` outlasts
        an election, or the short stop of a restore.  Raises NO_CLUSTER."""
        packet = ClaimBackup(self._member, key, request, self.saved.read(), new)
        ask = self._admin.ask_when_ready if waits else self._admin.ask
        answer = ask(packet)
        self.noted = tuple(answer.claims)
        self.turn = Turn.OWN if answer.holder == self._member else Turn.OTHER
        self.holder = answer.holder
        self.is_serving = answer.is_serving
        if answer.is_wanted and not self.is_wanted:
            with suppress(OSError):     # the next answer says it again
                replace_file(self._wanted, b'')
