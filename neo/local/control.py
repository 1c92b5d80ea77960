"""How commands find the neoserver of a data directory, and send it requests."""
import json
import os
import socket
import struct
from contextlib import closing
from typing import Any

from ..variables import value_of

CONTAINER = 'NEO_CONTAINER'     # the image sets this variable
CONTAINER_DIRECTORY = '/var/lib/neo'
CONF = 'neoserver.conf'         # in the data directory; neoserver writes it for the commands
CTL_FILE = '/etc/neo/neoctl.conf'       # on an installed machine, a link to that file
# The distance of each port from that of the master, as with the default ports.
TO_STORAGE, TO_ADMIN, TO_PAGE = 10, -1, -2
LONGEST = 1 << 16               # bytes of one message
ROOT = 0
SO_PEERGROUPS = 59              # Python lacks this name
CREDENTIALS = struct.Struct('3I')       # the process, the user and the group

# Requests.
HEALTH = 'health'
DESCRIBE = 'describe'
READ_BACKUP = 'read backup'     # answers `last_saved`: the last tid that a restore would bring back
PAUSE = 'pause'                 # the backup, until the connection is closed; `by` names the command
RESUME = 'resume'               # the backup, which this connection has paused
SET_ASIDE = 'set aside'         # the files of the nodes, which then create a new cluster
DISCARD = 'discard'             # the same, but they are deleted
ADMIT = 'admit'                 # applications, after a restore
ACCEPT = 'accept'               # this data as the site, in place of the one in the backup

BUSY = 'another command is changing this server: let it finish'

Message = dict[str, Any]


class ControlError(OSError):
    """The neoserver does not answer, or has refused the request."""


class NotRunning(ControlError):
    """No neoserver uses the directory now."""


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


def node_ports(master_port: int) -> list[int]:
    return [master_port, master_port + TO_STORAGE, master_port + TO_ADMIN]


def default_conf() -> str | None:
    """Return the file of the neoserver that the environment describes, if that has ever run."""
    directory = default_directory()
    if directory and os.path.exists(os.path.join(directory, CONF)):
        return os.path.join(directory, CONF)
    return None


def directory_of(file: str | None) -> str | None:
    """Return the data directory, if a command with this -f option works on a neoserver."""
    file = file or value_of('NEO_CTL_FILE') or default_conf() or CTL_FILE
    directory, name = os.path.split(os.path.realpath(file))
    return directory if name == CONF else None


def user_of(connection: socket.socket) -> int:
    user, _ = _ids_of(connection)
    return user


def _ids_of(connection: socket.socket) -> tuple[int, int]:
    data = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, CREDENTIALS.size)
    _, user, group = CREDENTIALS.unpack(data)
    return user, group


def send(connection: socket.socket, message: Message) -> None:
    connection.send(json.dumps(message).encode())


def receive(connection: socket.socket) -> Message | None:
    """Return the next message, or None at the end of the connection."""
    data = connection.recv(LONGEST)
    message: Message | None = json.loads(data) if data else None
    return message


class Control:
    """A connection to a neoserver.  All methods raise ControlError."""

    def __init__(self, directory: str, timeout: float | None = None) -> None:
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self._socket.settimeout(timeout)
        try:
            self._socket.connect(address_of(directory))
        except OSError as error:
            self._socket.close()
            if isinstance(error, (ConnectionRefusedError, FileNotFoundError)):
                raise NotRunning('no neoserver is running on %s: start it. In a container, run this'
                                 ' command with `exec`' % directory) from error
            raise ControlError('neoserver does not answer: %s' % error) from error

    def close(self) -> None:
        self._socket.close()

    def become_its_user(self) -> bool:
        """Let root take the user and the groups of the server for good, and return whether that
        has changed anything.  The kernel names them, so the server cannot choose them."""
        user, group = _ids_of(self._socket)
        if os.geteuid() != ROOT or user == ROOT:
            return False
        groups = self._socket.getsockopt(socket.SOL_SOCKET, SO_PEERGROUPS, 1024)
        os.setgroups(memoryview(groups).cast('I').tolist())
        os.setgid(group)
        os.setuid(user)
        return True

    def ask(self, request: str, **fields: object) -> Message:
        try:
            send(self._socket, {'request': request, **fields})
            answer = receive(self._socket)
        except OSError as error:
            raise ControlError('neoserver does not answer: %s' % error) from error
        if answer is None:
            raise ControlError('neoserver has stopped: start it, and repeat this command')
        if 'error' in answer:
            raise ControlError(answer['error'])
        return answer


def ask(directory: str, request: str, timeout: float | None = None) -> Message:
    with closing(Control(directory, timeout)) as control:
        return control.ask(request)


def is_running(directory: str) -> bool:
    """Separate daemons may have taken over the directory of a neoserver."""
    try:
        Control(directory).close()
    except NotRunning:
        return False
    return True
