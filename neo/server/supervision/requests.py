"""The server's side of the connections from commands (neo/local/control.py)."""
import os
import socket
from collections.abc import Iterator
from contextlib import suppress

from ...local import control

MOST = 32                       # connections at a time


class Caller:

    def __init__(self, connection: socket.socket) -> None:
        connection.setblocking(False)
        self.socket = connection
        self.is_closed = False
        self.command = 'another command'        # until it gives its name
        self.is_trusted = control.user_of(connection) in (control.ROOT, os.geteuid())

    def answer(self, **message: object) -> None:
        with suppress(OSError):         # it has left
            control.send(self.socket, message)

    def next_request(self) -> str | None:
        try:
            message = control.receive(self.socket)
            if message is not None:
                request = str(message['request'])
                self.command = str(message.get('by', self.command))
                return request
        except BlockingIOError:
            return None
        except (OSError, ValueError, TypeError, KeyError):
            pass
        self.close()
        return None

    def close(self) -> None:
        self.is_closed = True
        self.socket.close()


class Listener:
    """Raises OSError if the address is taken."""

    def __init__(self, directory: str) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._socket.bind(control.address_of(directory))
        self._socket.listen(MOST)
        self._socket.setblocking(False)
        self._callers: list[Caller] = []

    @property
    def sockets(self) -> list[socket.socket]:
        return [self._socket, *[caller.socket for caller in self._callers if not caller.is_closed]]

    def requests(self) -> Iterator[tuple[Caller, str]]:
        self._accept()
        for caller in self._callers:
            request = caller.next_request()
            if request is None:
                continue
            if caller.is_trusted or request == control.HEALTH:
                yield caller, request
            else:
                caller.answer(error='run this command as root, or as user %d' % os.geteuid())

    def _accept(self) -> None:
        self._callers = [caller for caller in self._callers if not caller.is_closed]
        with suppress(OSError):
            while True:
                self._callers.append(Caller(self._socket.accept()[0]))
        # Other users of the machine must not be able to crowd out the operator.
        for caller in [caller for caller in self._callers if not caller.is_trusted][:-MOST]:
            caller.close()
            self._callers.remove(caller)
