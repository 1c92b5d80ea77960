"""The record in a site's backup that says who writes it.  right_to_write.py has the rules."""
import json
import os
import time
import zlib
from contextlib import suppress
from itertools import islice

from ...backup.medium.interface import FULL_DISK, UNFINISHED, Listed, Medium
from ...cluster.writer_claims import ALIVE, SERVED
from ...protocol.limits import MAX_NAME
from ...protocol.types import TurnRequest, WriterClaim
from ...restoring.places.interface import WRITER
from ...restoring.recovery import NO_CLUSTER
from .claims import Claims
from .right_to_write import HALF, Record, Turn, is_own, next_beat, was_writer

VERSIONS = 100                  # beats under one name: Object Lock keeps each as a version
FIRST_NAME = 10 ** 12 - 1       # the names count down, so that a listing begins with the newest
LISTED = 100
POLL = 1.0


class Superseded(Exception):
    """Another cluster has written the record, or another member has the turn."""


class Writer:
    """`medium` is the site's directory, or the prefix above its generations.  `directory` is the
    volume.  The methods raise the errors of that medium, and those that write also NO_CLUSTER."""

    def __init__(self, medium: Medium, directory: str) -> None:
        self._medium = medium
        self.claims = Claims(directory)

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
        return sorted(filter(_is_record, listing))

    def stays(self, record: Record | None, seconds: float) -> bool:
        """Return whether the record is still the same after so many seconds."""
        until = time.monotonic() + seconds
        while self.read() == record:
            left = until - time.monotonic()
            if left <= 0:
                return True
            time.sleep(min(POLL, left))
        return False

    def key_of_turn(self, record: Record | None) -> str:
        """Members share a turn if they see the same record.  Equal paths may be different disks."""
        if record is None:
            return 'place %08x' % zlib.crc32(os.fsencode(self._medium.path))
        return record.site

    def is_own(self, record: Record | None) -> bool:
        """Return whether a member of this cluster has written the record.  Read that first: the
        cluster notes each token before the backup gets it."""
        if record is None:
            return False
        with suppress(*NO_CLUSTER):     # the volume knows too, if it has been the writer
            self.claims.ask(record.site, TurnRequest.NONE)
        if self._is_overtaken(record):
            return self.is_own(self.read())
        return is_own(self.claims.of(record.site), record, self.may_be_other_disk(record))

    def _is_overtaken(self, record: Record) -> bool:
        """Return whether the record only looks like that of a mirror, because another member has
        replaced it while this one was asking for the claims."""
        claim = self.claims.of(record.site)
        is_past = is_own(claim, record) and not is_own(claim, record, must_be_last=True)
        return is_past and self.may_be_other_disk(record) and self.read() != record

    def may_be_other_disk(self, record: Record) -> bool:
        """Members can have different directories with the same record, if one is a mirror."""
        is_last_writer = self.claims.of(record.site) in self.claims.saved.read()
        return not (self._medium.is_remote or is_last_writer)

    # -- writing ----------------------------------------------------------------------------------
    def take_over(self, seen: Record | None, request: TurnRequest = TurnRequest.INSIST) -> Record:
        """Become the writer, unless the record has changed since it was `seen`."""
        last = seen or Record(self._site_to_begin(), 0, '')
        self.claims.ask(last.site, request, waits=True)
        if self.read() != seen:
            raise Superseded
        known = self.claims.of(last.site) if seen else None
        claim, record = next_beat(last, known, _fresh_token(), is_takeover=True)
        self._note(claim, request)
        self.claims.saved.add(claim)
        record = record._replace(has_stopped=True)
        self._put(record, None)
        # Only the claim of a beat says that the takeover has succeeded.
        return self.beat(record, request, has_stopped=True)

    def _site_to_begin(self) -> str:
        """Repeat an attempt that has failed, or its claims would crowd out the real ones."""
        for claim in self.claims.saved.read()[-1:]:
            if claim.beat == 1 and not was_writer(claim):
                return claim.site
        return _random()

    def beat(self, last: Record, request: TurnRequest = TurnRequest.ASK,
             has_stopped: bool = False) -> Record:
        """Replace the token, and return the new record.  Raises Superseded."""
        found = self._read_own(last)
        if found is not None and found.beat >= last.beat:
            last = found
        claim, record = next_beat(last, self.claims.of(last.site), _fresh_token())
        self._note(claim, request)
        record = record._replace(has_stopped=has_stopped)
        try:
            self.claims.saved.add(claim)
            self._put(record, found)
        except OSError as error:
            if error.errno not in FULL_DISK:
                raise
            # The backup matters most now, or has to expire.
            return self._touch(last._replace(has_stopped=has_stopped), found)
        return record

    def touch(self, last: Record, has_stopped: bool = False) -> Record:
        """Show that the writer is alive, or has stopped, while the cluster can note no token."""
        found = self._read_own(last)
        if found is None or found.token != last.token:
            raise Superseded
        return self._touch(last._replace(has_stopped=has_stopped), found)

    def _touch(self, record: Record, found: Record | None) -> Record:
        try:
            self._put(record, found)
        except OSError as error:
            path = self._medium.local_path(_name_of(record))
            if error.errno not in FULL_DISK or found is None or path is None:
                raise
            os.utime(path)
            return found
        return record

    def _read_own(self, last: Record) -> Record | None:
        found = self._read_unlisted(last) or self.read()
        if found is not None and not is_own(self.claims.of(found.site), found):
            raise Superseded
        return found

    def _read_unlisted(self, last: Record) -> Record | None:
        """Return the last record if it is still there.  That spares a bucket a listing, which costs
        ten times as much.  A takeover would have replaced it, unless that needs the next name."""
        keeps_name = _name_of(last) == _name_of(last._replace(beat=last.beat + 2))
        if self._medium.is_remote and keeps_name:
            with suppress(FileNotFoundError):
                if _parse(self._medium.get(_name_of(last)), last.written) == last:
                    return last
        return None

    def _note(self, claim: WriterClaim, request: TurnRequest) -> None:
        self.claims.ask(claim.site, request, claim)
        if self.claims.turn is Turn.OTHER:
            raise Superseded

    def note_verdict(self, key: str, claim: WriterClaim) -> None:
        self.claims.ask(key, TurnRequest.ASK, claim)
        if self.claims.turn is Turn.OWN:
            self.claims.saved.add(claim)

    def give_up(self, record: Record | None) -> None:
        """Let the cluster serve without this backup from now on, also after its next start."""
        if record is None:
            return
        claim = self.claims.of(record.site)
        if claim is not None and was_writer(claim):
            lost = WriterClaim(claim.site, claim.beat, SERVED, '', ALIVE)
            self.claims.saved.add(lost)
            self.claims.ask(claim.site, TurnRequest.NONE)

    def _put(self, record: Record, found: Record | None) -> None:
        medium = self._medium
        name = _name_of(record)
        data = json.dumps({'site': record.site, 'beat': record.beat, 'token': record.token,
                           'stopped': record.has_stopped}).encode()
        others = set[str]()
        if found is None or _name_of(found) != name or not medium.is_remote:
            listing = islice(medium.files(WRITER), LISTED)
            others = {file.name for file in listing if _is_record(file) or _is_unfinished(file)}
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
        with suppress(PermissionError):
            for other in others - {name}:
                medium.remove(other)


def _is_record(file: Listed) -> bool:
    return file.name.rpartition('/')[2].isdecimal()


def _is_unfinished(file: Listed) -> bool:
    return file.name.rpartition('/')[2].startswith(UNFINISHED)


def _name_of(record: Record) -> str:
    return '%s/%012d' % (WRITER, FIRST_NAME - record.beat // VERSIONS)


def _parse(data: bytes, written: float) -> Record | None:
    try:
        found = json.loads(data)
        record = Record(str(found['site']), int(found['beat']), str(found['token']),
                        bool(found['stopped']), written)
    except (ValueError, TypeError, KeyError):
        return None
    is_valid = 0 < len(record.site) <= MAX_NAME and 0 < len(record.token) <= MAX_NAME
    return record if is_valid and 0 <= record.beat < FIRST_NAME else None


def _random() -> str:
    return os.urandom(HALF // 2).hex()


def _fresh_token() -> str:
    return _random() + _random()
