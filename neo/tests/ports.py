"""Addresses at which a connection is always refused."""
import atexit
from functools import cache

from ..local.ports import Port


def closed_port(index: int = 0) -> Port:
    """Reserve a port until this process exits, without listening.  Each index has its own."""
    return _reserve(index)


@cache
def _reserve(index: int) -> Port:
    port = Port()
    atexit.register(port.close)
    return port


def closed_address() -> tuple[str, int]:
    port = closed_port()
    return port.host, port.number
