"""The record of `--make-default`: a small file, of which the one with the highest number counts."""
import errno
import re
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import NamedTuple

import msgpack

from ...protocol.checksum import checksum
from ..medium.interface import Medium
from .checksums_and_encryption import TAG

NAME = '0000-%04d.decision'     # it sorts before the branches, so an interrupted copy has it
PATTERN = re.compile(r'0000-(\d{4,})\.decision')


class Decision(NamedTuple):
    chosen: tuple[int, ...]         # branches
    rejected: Mapping[int, int]     # all others, each with its last tid at that time
    time: float
    last: int                       # the highest tid of all branches


NO_DECISION = Decision((), {}, 0.0, 0)


class Decisions:
    """`problem` explains why the `latest` decision is unknown.  An earlier one cannot stand in."""

    def __init__(self, medium: Medium) -> None:
        self._medium = medium
        self._numbers: list[int] = []
        self.latest = NO_DECISION
        self.problem = ''

    def refresh(self, listing: Iterable[str]) -> None:
        numbers = sorted(int(found[1]) for found in map(PATTERN.fullmatch, listing) if found)
        if numbers == self._numbers and not self.problem:
            return
        decision = self._read(NAME % numbers[-1]) if numbers else NO_DECISION
        self._numbers = numbers
        self.latest = decision or NO_DECISION
        self.problem = ''
        if decision is None:
            self.problem = '%s is damaged, so the fork is undecided again' % (NAME % numbers[-1])

    def _read(self, name: str) -> Decision | None:
        try:
            data = self._medium.get(name)
        except OSError as error:
            if error.errno not in (errno.EIO, errno.ENOENT):
                raise
            return None
        if data[:TAG] != checksum(data[TAG:]):
            return None
        fields = msgpack.unpackb(data[TAG:], use_list=False, strict_map_key=False)
        return Decision(*[fields[field] for field in Decision._fields])

    def add(self, decision: Decision) -> None:
        """Record a decision durably, as the writer."""
        number = max(self._numbers, default=0) + 1
        data = msgpack.packb(decision._asdict())
        file = self._medium.create(name=NAME % number)
        try:
            file.write(checksum(data) + data)
            self._medium.coordination.confirm()
            file.finish(NAME % number)
            self._medium.publish([file])
        finally:
            file.discard()
        # An earlier decision would count again if this file were lost.
        with suppress(PermissionError):
            for earlier in self._numbers:
                self._medium.remove(NAME % earlier)
