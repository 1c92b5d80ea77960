"""Which volume may write to a site's backup (docs/design/server.md, "Whose backup it is").

Names and addresses are the same in all stacks, and a copy of a volume has the same cluster id.  So
the writer keeps replacing a random token, first on its volume and then in the backup.  A copy soon
has an outdated one, and the changes show that the writer is alive."""
import json
import os
import time
from collections.abc import Callable
from contextlib import suppress
from enum import Enum, auto
from itertools import islice
from pathlib import Path
from typing import NamedTuple

from ..backup.medium.interface import FULL_DISK, Listed, Medium
from ..disk import replace_file
from ..restoring.places.interface import WRITER

CLAIMS = 'backup-writer.json'   # on the volume
MOST_CLAIMS = 8                 # places that a volume remembers
BEAT = 10.0                     # seconds between two tokens
NEXT_BEAT = 1.5 * BEAT          # … after which a living writer has certainly changed the record
SILENCE = 60.0                  # … after which another volume may take over: a restart takes less
SKEW = 900.0                    # … by which the clocks may differ: S3 accepts no more
VERSIONS = 100                  # beats under one name: Object Lock keeps each as a version
FIRST_NAME = 10 ** 12 - 1       # the names count down, so that a listing begins with the newest
LISTED = 100
HALF = 16                       # characters of a token
POLL = 1.0


class Record(NamedTuple):
    """What the backup says about its writer.  `site` and the count of beats outlast a takeover."""
    site: str
    beat: int
    token: str                  # the first half stays the same until the next takeover
    has_stopped: bool = False
    written: float = 0          # by the clock of the backup's medium; it is not stored

    @property
    def age(self) -> float:
        return max(0.0, time.time() - self.written)


class Claim(NamedTuple):
    """What a volume knows: the backup has had `token` at `beat`, and may have `next_token`."""
    beat: int
    token: str
    next_token: str


class Standing(Enum):
    OWN = auto()
    OUTDATED = auto()           # this volume has been the writer, or is a copy of the writer's
    FOREIGN = auto()
    UNKNOWN = auto()            # the backup has no readable record


class Superseded(Exception):
    """Another volume has written the record."""


class Writer:
    """`medium` is the site's directory, or the prefix above its generations.  The methods raise the
    errors of that medium."""

    def __init__(self, medium: Medium, directory: str) -> None:
        self._medium = medium
        self._path = Path(directory, CLAIMS)

    # -- reading ----------------------------------------------------------------------------------
    def read(self) -> Record | None:
        """Return the record, unless it is missing or damaged."""
        while True:
            files = self._files()
            if not files:
                return None
            newest = files[0]
            with suppress(FileNotFoundError):   # the writer has gone on to the next name
                return _parse(self._medium.get(newest.name), newest.time)

    def _files(self) -> list[Listed]:
        """Return the records, newest first.  Credentials that cannot delete leave many."""
        listing = islice(self._medium.files(WRITER), LISTED)
        return sorted(file for file in listing if file.name.rpartition('/')[2].isdecimal())

    def standing(self, record: Record | None) -> Standing:
        if record is None:
            return Standing.UNKNOWN
        claim = self._claims().get(record.site)
        if claim is None:
            return Standing.FOREIGN
        # An earlier beat is this volume's own past: the backup was brought back from a mirror.
        is_past = record.beat < claim.beat and record.token[:HALF] == claim.token[:HALF]
        if is_past or record.token in (claim.token, claim.next_token):
            return Standing.OWN
        return Standing.OUTDATED if claim.token else Standing.FOREIGN

    @property
    def has_been_writer(self) -> bool:
        return bool(self._claims())

    def stays(self, record: Record | None, seconds: float,
              sleep: Callable[[float], object] = time.sleep) -> bool:
        """Return whether the record is still the same after so many seconds."""
        until = time.monotonic() + seconds
        while self.read() == record:
            left = until - time.monotonic()
            if left <= 0:
                return True
            sleep(min(POLL, left))
        return False

    # -- writing ----------------------------------------------------------------------------------
    def claim(self, seen: Record | None) -> Record:
        """Become the writer, unless the record has changed since it was `seen`."""
        if self.read() != seen:
            raise Superseded
        return self._write(seen or Record(_random(), 0, ''), has_stopped=True)

    def beat(self, last: Record, has_stopped: bool = False) -> Record:
        """Replace the token, and return the new record.  Raises Superseded."""
        found = self.read()
        if found is not None and self.standing(found) is not Standing.OWN:
            raise Superseded
        if found is not None and found.beat >= last.beat:
            last = found
        return self._write(last, has_stopped)

    def forget_if_outdated(self) -> None:
        """Call this once the volume serves regardless, so that its next start admits applications.
        It may have commits by then that nobody else has."""
        record = self.read()
        if record and self.standing(record) is Standing.OUTDATED:
            self.forget(record.site)

    def forget(self, site: str) -> None:
        claims = self._claims()
        if claims.pop(site, None):
            self._save(claims)

    def _write(self, last: Record, has_stopped: bool) -> Record:
        claims = self._claims()
        known = claims.pop(last.site, None)
        beat = max(last.beat, known.beat if known else 0)
        # Only a token that this volume has made may count as its own, should the backup not change.
        is_own = known is not None and self.standing(last) is Standing.OWN
        token = (last.token[:HALF] if is_own else _random()) + _random()
        if known and known.token and known.token == last.token:
            token = known.next_token    # that write has failed, but may still arrive
        record = Record(last.site, beat + 1, token, has_stopped)
        claim = Claim(beat, last.token, record.token) if is_own else Claim(0, '', record.token)
        try:
            self._save({**claims, last.site: claim})
        except OSError as error:
            if error.errno not in FULL_DISK or not is_own:
                raise
            # The backup matters most now, and its time alone shows that the writer is alive.
            record = last._replace(has_stopped=has_stopped)
        self._put(record)
        return record

    def _put(self, record: Record) -> None:
        medium = self._medium
        name = '%s/%012d' % (WRITER, FIRST_NAME - record.beat // VERSIONS)
        data = json.dumps({'site': record.site, 'beat': record.beat, 'token': record.token,
                           'stopped': record.has_stopped}).encode()
        before = [file.name for file in islice(medium.files(WRITER), LISTED)]
        if medium.is_remote:
            medium.put(name, data)
        else:
            file = medium.create(WRITER)
            try:
                file.write(data)
                file.finish(name)
                medium.publish([file])
            finally:
                file.discard()
        # A damaged record may seem newer than the one that replaces it.
        if name not in before or not medium.is_remote:
            with suppress(PermissionError):
                for other in set(before) - {name}:
                    medium.remove(other)

    # -- the volume -------------------------------------------------------------------------------
    def _claims(self) -> dict[str, Claim]:
        try:
            found = json.loads(self._path.read_bytes())
            return {site: Claim(int(beat), str(token), str(next_token))
                    for site, (beat, token, next_token) in found.items()}
        except (FileNotFoundError, ValueError, TypeError, AttributeError):
            return {}

    def _save(self, claims: dict[str, Claim]) -> None:
        latest = dict(list(claims.items())[-MOST_CLAIMS:])
        replace_file(self._path, json.dumps(latest).encode())


def _parse(data: bytes, written: float) -> Record | None:
    try:
        found = json.loads(data)
        return Record(str(found['site']), int(found['beat']), str(found['token']),
                      bool(found['stopped']), written)
    except (ValueError, TypeError, KeyError):
        return None


def _random() -> str:
    return os.urandom(8).hex()


def silence_left(record: Record | None) -> float:
    """Return for how many seconds the record must stay as it is before a takeover."""
    if record is None or record.age > SKEW + SILENCE:
        return 0
    # Our clock may be ahead of the medium's, so the age alone proves nothing.
    return max(SILENCE - record.age, NEXT_BEAT)
