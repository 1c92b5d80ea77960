"""Starts processes quickly: a helper that has imported everything, and forks.

It has no threads, so that forking is safe whatever the tests do.  What it starts ends with it, and
it ends with who started it, however that was.
"""
import ctypes
import gc
import importlib
import json
import os
import signal
import socket
import subprocess
import sys
import threading
from pathlib import Path

from ..configuration import options
from ..protocol.declare import BY_CODE
from .needs import CLUSTER, need

PR_SET_PDEATHSIG = 1
CLONE_NEWNET, CLONE_NEWNS = 0x40000000, 0x20000
MS_BIND, MS_REC, MS_PRIVATE = 0x1000, 0x4000, 0x40000
ROOT = Path(__file__).parents[2]        # the checkout; it may not be installed
WARM = ('neo.scripts.neomaster', 'neo.scripts.neostorage', 'neo.scripts.neoadmin',
        'neo.scripts.neoctl', 'neo.client.Storage', 'neo.storage.engine.sqlite.sqlite', 'ZODB',
        'encodings.idna', 'neo.scripts.neobackup', 'neo.scripts.neomigrate')
# For new servers, so that they do not keep what one test has set.  None means that of this process.
base_environment = None


def enter(namespace):
    """This thread uses the network of that namespace, a file descriptor; OSError if it may not."""
    if ctypes.CDLL(None, use_errno=True).setns(namespace, CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), 'setns')


def cover(files):
    """Give this process a mount namespace in which files are replaced: `{path: substitute}`."""
    libc = ctypes.CDLL(None, use_errno=True)
    if libc.unshare(CLONE_NEWNS) or libc.mount(None, b'/', None, MS_REC | MS_PRIVATE, None):
        raise OSError(ctypes.get_errno(), 'cannot make a private mount namespace')
    for path, substitute in files.items():
        if libc.mount(substitute.encode(), path.encode(), None, MS_BIND, None):
            raise OSError(ctypes.get_errno(), 'cannot replace', path)


# -- in the helper --------------------------------------------------------------------------
def shrink_reserve():
    """In memory, a storage would spend half of its start on filling its reserve with zeros."""
    from ..storage.engine import reserved_space
    from ..storage.engine.sqlite import sqlite
    sqlite.FREE_SPACE_RESERVE = reserved_space.STEP = 1 << 20


def become(module, arguments, directory, output, network, files, errors, environment):
    """Run `module.main()` as if it were a command; never returns."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    if network is not None:
        enter(os.open(network, os.O_RDONLY | os.O_CLOEXEC))
    if files:
        cover(files)
    for signum in signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGPIPE:
        signal.signal(signum, signal.SIG_DFL)
    os.chdir(directory)
    for descriptor, path in (1, output), (2, errors or output):
        log = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o666)
        os.dup2(log, descriptor)
        os.close(log)
    if environment is not None:
        os.environ.clear()
        os.environ.update(environment)
    if any(word.startswith('/dev/shm/') and word.endswith('.sqlite') for word in arguments):
        shrink_reserve()
    sys.argv = [module.rpartition('.')[2], *arguments]
    status = 70
    try:
        status = importlib.import_module(module).main() or 0
    except SystemExit as e:
        status = e.code if isinstance(e.code, int) else 0 if e.code is None else 1
    except BaseException:
        sys.excepthook(*sys.exc_info())
    finally:
        sys.stdout.flush()
        sys.stderr.flush()
        os._exit(status)


def serve(connection):
    children = set()
    requests = connection.makefile('r')
    for line in requests:
        request = json.loads(line)
        if 'reap' in request:
            answer = os.waitstatus_to_exitcode(os.waitpid(request['reap'], 0)[1])
            children.discard(request['reap'])
        elif 'preload' in request:
            importlib.import_module(request['preload'])
            gc.freeze()
            answer = 0
        else:
            answer = os.fork()
            if not answer:
                connection.close()
                requests.close()
                become(**request)
            children.add(answer)
        connection.sendall(b'%d\n' % answer)
    for child in children:
        os.kill(child, signal.SIGKILL)


def warm_up():
    """Do once what each process would do at its start."""
    for module in WARM:
        importlib.import_module(module)
    for packet in BY_CODE.values():
        packet.from_frame(())           # its decoder is compiled at the first call
        for name in list(vars(packet)):
            getattr(packet, name)       # and so are its methods
    for daemon in options.MASTER, options.STORAGE, options.ADMIN:
        options.parser_of(daemon, '').parse_args(['--cluster', 'test'])
    sys.modules['neo.scripts.neoctl'].shared_parser()


def main():
    warm_up()
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    # Children don't look at what is here, and share the memory of it.
    gc.collect()
    gc.freeze()
    serve(socket.socket(fileno=int(sys.argv[1])))


# -- in the tests -----------------------------------------------------------------------------
class ForkServer:
    """`root` is the checkout whose processes it starts."""

    def __init__(self, root=ROOT, python=sys.executable):
        self._lock = threading.Lock()
        self._connection, theirs = socket.socketpair()
        os.set_blocking(theirs.fileno(), True)  # gevent's sockets do not block
        with theirs:
            self._process = subprocess.Popen(
                [python, '-m', __name__, str(theirs.fileno())],
                pass_fds=[theirs.fileno()], start_new_session=True, cwd=root,
                env=base_environment)
        self._answers = self._connection.makefile('r')

    def _ask(self, **request):
        with self._lock:
            self._connection.sendall(json.dumps(request).encode() + b'\n')
            return int(self._answers.readline())

    def start(self, **request):
        """The id of a process that calls `become`."""
        return self._ask(**request)

    def preload(self, module):
        """Import a module once, instead of in each later process."""
        self._ask(preload=module)

    def reap(self, pid):
        """The exit status of a process that has ended; negative: the signal that ended it."""
        return self._ask(reap=pid)

    def close(self):
        self._answers.close()
        self._connection.close()
        self._process.wait(10)


class Fork:
    """As neo.local.process.Child, in a small part of the time; `network` is the path of a network
    namespace, unless it is the usual one, and `files` are for `cover`.  The file `errors` gets
    stderr, if that is not to go to `output`."""

    def __init__(self, module, arguments, directory, output, network=None, files=None, errors=None,
                 environment=None):
        need(CLUSTER)
        self.pid = server().start(
            module=module, arguments=arguments, directory=directory, output=output, network=network,
            files=files, errors=errors, environment=environment)

    def reap(self):
        return server().reap(self.pid)


_server = None
_making = threading.Lock()


def server():
    """The one of this process, which ends with it."""
    global _server
    with _making:
        if _server is None:
            _server = ForkServer()
    return _server


if __name__ == '__main__':
    main()
