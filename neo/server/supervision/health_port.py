"""The port on which the image's script asks whether the server is healthy.  A shell cannot use the
Unix socket of the commands (deploy/container/neoserver)."""
import os
import socket
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from ...disk import replace_file
from ...local.control import is_container

FILE = 'health-port'            # on the volume
HEALTHY, UNHEALTHY = b'y', b'n'


class HealthPort:
    """The file names the port and a token.  An outdated file may lead to the port of another
    server, which does not know that token."""

    def __init__(self, directory: Path) -> None:
        self.sockets: list[socket.socket] = []
        self._token = os.urandom(8).hex().encode()
        if is_container():
            with suppress(OSError):     # as on a full disk; the script then starts the program
                self._listen(directory / FILE)

    def _listen(self, path: Path) -> None:
        listener = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        listener.setblocking(False)
        listener.bind(('127.0.0.1', 0))
        self.sockets.append(listener)
        _, port = listener.getsockname()
        replace_file(path, b'%d %s\n' % (port, self._token))

    def answer(self, why_unhealthy: Callable[[], str]) -> None:
        """Answer one check, if any is waiting."""
        for listener in self.sockets:
            with suppress(OSError):
                token, sender = listener.recvfrom(len(self._token))
                is_healthy = token == self._token and not why_unhealthy()
                listener.sendto(HEALTHY if is_healthy else UNHEALTHY, sender)
