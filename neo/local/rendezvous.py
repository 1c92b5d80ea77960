"""Where a neoserver listens for commands, and the health check's quick way to ask it.

That check starts a new Python every few seconds, and even `socket` and `json` would double what it
costs.  So this module imports next to nothing."""
import _socket
import os

from ..variables import value_of

CONTAINER = 'NEO_CONTAINER'     # the image sets this variable
CONTAINER_DIRECTORY = '/var/lib/neo'
# As control.py encodes them.
HEALTH_REQUEST = b'{"request": "health"}'
HEALTHY = b'{"problem": ""}'
PATIENCE = .5                   # seconds


def is_container() -> bool:
    return bool(value_of(CONTAINER))


def default_directory() -> str | None:
    if directory := value_of('NEO_DIR'):
        return directory
    return CONTAINER_DIRECTORY if is_container() else None


def address_of(directory: str) -> str:
    """Return an abstract address, which needs neither disk space nor a short path."""
    found = os.stat(directory)
    return '\0neoserver %x %x' % (found.st_dev, found.st_ino)


def is_plainly_healthy() -> bool:
    """Return whether the neoserver of the environment says so at once.  Otherwise, only the full
    check can tell what is wrong, if anything."""
    directory = default_directory()
    if directory is None:
        return False
    connection = _socket.socket(_socket.AF_UNIX, _socket.SOCK_SEQPACKET)
    try:
        connection.settimeout(PATIENCE)
        connection.connect(address_of(directory))
        connection.send(HEALTH_REQUEST)
        return connection.recv(len(HEALTHY) + 1) == HEALTHY
    except OSError:
        return False
    finally:
        connection.close()
