"""Finds every occurrence of a text in a file, much faster than its records can be read."""
from collections.abc import Iterator

CHUNK = 1 << 20
NOWHERE = 1 << 63               # behind the end of any file


class Mentions:
    """`next` is the offset of the next occurrence."""

    def __init__(self, path: str, text: bytes) -> None:
        self._places = _places(path, text)
        self.next = next(self._places, NOWHERE)

    def after(self, place: int) -> int:
        """Return the first occurrence at or after `place`."""
        while self.next < place:
            self.next = next(self._places, NOWHERE)
        return self.next


def _places(path: str, text: bytes) -> Iterator[int]:
    with open(path, 'rb') as file:
        start = 0
        data = b''
        while more := file.read(CHUNK):
            data += more
            found = data.find(text)
            while found >= 0:
                yield start + found
                found = data.find(text, found + 1)
            rest = data[1 - len(text):]         # it may begin there
            start += len(data) - len(rest)
            data = rest
