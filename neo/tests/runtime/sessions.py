"""Sessions that talk to each other in memory."""
from pathlib import Path
from typing import Any

from neo.runtime.security.secret import Secrets


def secrets_of(folder: Path, text: str) -> Secrets:
    path = folder / ('secret%d' % len(list(folder.iterdir())))
    path.write_text(text)
    return Secrets(str(path))


def caller(folder: Path, text: str) -> Any:
    return secrets_of(folder, text).session('localhost')


def listener(folder: Path, text: str) -> Any:
    return secrets_of(folder, text).session(None)


def talk(one: Any, other: Any, size: int = 10_000,
         wire: list[bytes] | None = None) -> tuple[bytes, bytes]:
    """Return what each side receives, `size` bytes at a time.  `wire` gets what passes."""
    sides = one, other
    received = [b'', b'']
    sent = [side.seal(b'hello ') + side.seal(b'you') for side in sides]
    while any(sent):
        for sender, receiver in (0, 1), (1, 0):
            piece = sent[sender][:size]
            sent[sender] = sent[sender][size:]
            if piece:
                if wire is not None:
                    wire.append(piece)
                opened, reply = sides[receiver].open(piece)
                received[receiver] += opened
                sent[receiver] += reply
    return received[0], received[1]
