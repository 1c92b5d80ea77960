"""Small files beside those of transactions.  Each is replaced as a whole, since the credentials may
be unable to delete."""
import os
from contextlib import suppress
from typing import Any

import msgpack

from ...bucket.s3 import Refused
from ..medium.interface import Medium
from .checksums_and_encryption import seal_of
from .contents import SALT


class SealedFile:
    """`number` is that of the seal, so that no other sealed file can stand in."""

    def __init__(self, medium: Medium, key: bytes | None, name: str, number: int) -> None:
        self._medium = medium
        self._key = key
        self._name = name
        self._number = number

    def read(self) -> Any:
        """Return None if the file is missing, damaged or archived."""
        with suppress(OSError, Refused):
            sealed = self._medium.get(self._name)
            seal = seal_of(sealed[:SALT], self._key)
            if data := seal.open(self._number, sealed[SALT:]):
                return msgpack.unpackb(data, use_list=False)
        return None

    def write(self, value: object) -> None:
        """Replace the file atomically, as the writer of the backup."""
        salt = os.urandom(SALT)
        seal = seal_of(salt, self._key)
        file = self._medium.create(name=self._name)
        try:
            file.write(salt + seal.seal(self._number, msgpack.packb(value)))
            file.finish(self._name)
            self._medium.publish([file])
        finally:
            file.discard()
