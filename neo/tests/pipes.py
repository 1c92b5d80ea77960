"""Pipes and sockets that nobody reads."""
import os
from contextlib import suppress


def fill(descriptor: int) -> None:
    """Write empty lines until a pipe or a socket is full."""
    os.set_blocking(descriptor, False)
    with suppress(BlockingIOError):
        while True:
            os.write(descriptor, b'\n' * 4096)
    os.set_blocking(descriptor, True)
