"""Decides which file ZEO serves at Zope's address: a zeo.conf may have been abandoned."""
import fcntl
import json
import os
import socket
import struct
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import NamedTuple

from ..cluster.ids import time_of, utc
from ..configuration.conf_syntax import UsageError
from ..copying.filestorage.data_file import DataFile
from ..history.errors import MigrationError
from . import old_database
from .changes import read_json, write_file
from .zeo_record import make_etc

ANSWERS = 'zeo-answers.json'            # in /etc/neo: what a running ZEO has shown, by address
TIMEOUT = 10.0                          # seconds for ZEO's answer
LENGTH = struct.Struct('>I')            # precedes each of ZEO's messages
MAX_MESSAGE = 1 << 20
NOT_SERVED = ('ZEO at %s does not serve %s. Put a link to the zeo.conf that it runs with into the'
              " site's directory, as zeo-in-use.conf, and repeat this command. If ZEO has been"
              ' changed to serve that file, repeat this command while ZEO runs')
SEVERAL = ('several databases may be served at %s, and a cluster holds one: %s. Rename any zeo.conf'
           ' that is not in use, or repeat this command while ZEO runs')


class ZeoServer(NamedTuple):
    data_fs: str
    blob_dir: str | None
    collects: bool              # False: `pack-gc false`
    address: str
    name: str                   # of the storage


class Candidate(NamedTuple):
    """A description of the server at Zope's address."""
    server: ZeoServer
    is_started: bool            # a service runs ZEO with it
    is_own: bool                # it was found with the site, and not only through a service
    is_obvious: bool            # a buildout's part; with pip, one that is not obscure
    is_read_only: bool          # then ZEO does not lock the file

    @property
    def file(self) -> str:
        return os.path.realpath(self.server.data_fs)

    @property
    def last_use(self) -> int:
        """ZEO writes the lock file when it starts, and the index when it stops."""
        path = self.server.data_fs
        files = filter(os.path.exists, [path, path + '.lock', path + '.index'])
        return max(os.stat(file).st_mtime_ns for file in files)


class Choice(NamedTuple):
    server: ZeoServer
    doubt: str | None = None    # why it is not proven
    needs_answer: bool = False  # the doubt is too strong for a script to continue
    others: tuple[ZeoServer, ...] = ()          # to offer if the operator declines `server`


def choose(candidates: list[Candidate], unread: list[Path], address: str, etc: Path) -> Choice:
    """Return the server that Zope reaches at `address`, or raise UsageError.

    `unread` are the files of services that run ZEO in a way that was not understood.
    """
    answer, left = _answer(candidates, address, etc / ANSWERS)
    if not left:
        raise UsageError(NOT_SERVED % (address, _listed(candidates)))
    # ZEO was stopped for the move a moment ago, and an abandoned file long before.
    best = max(left, key=lambda it: (it.last_use, it.is_started, it.is_own))
    rivals = [it for it in left if _location(it) != _location(best)]
    contenders = _contenders(best, rivals, left)
    if any(it.file == best.file for it in contenders):      # only their blob directories differ
        raise UsageError(SEVERAL % (address, _listed(left)))
    if answer.is_current and answer.served == best.file:
        return Choice(best.server)
    others = tuple({it.file: it.server for it in rivals if it.file != best.file}.values())
    if answer.contradicts(best.file):
        return Choice(best.server, 'When ZEO last answered, it served ' + answer.described(),
                      True, others)
    return Choice(best.server, _doubt(best, rivals, unread), bool(contenders), others)


def _contenders(best: Candidate, rivals: list[Candidate], left: list[Candidate]) -> list[Candidate]:
    """Return the rivals that are about as likely as `best`, so that a script must not guess."""
    if {_location(it) for it in left if it.is_obvious} == {_location(best)}:
        return []                       # scripts have always got this file
    peers = [it for it in rivals if it.is_own or not best.is_own]
    if not best.is_started:
        return peers
    if not best.is_own and any(it.is_own and it.is_started for it in peers):
        return peers                    # `best` may belong to another site, such as one for staging
    # A leftover service touches its file at each attempt to start.
    return [it for it in peers if last_tid(it.file) > last_tid(best.file)]


def _doubt(best: Candidate, rivals: list[Candidate], unread: list[Path]) -> str | None:
    strong = [it for it in rivals
              if it.is_started or not best.is_started or last_tid(it.file) > last_tid(best.file)]
    if strong:
        return 'It may also serve ' + _listed(strong)
    if unread:
        return 'The ZEO server of %s may serve another file' % unread[0]
    if not best.is_started:
        return 'ZEO does not confirm it, and no service of this machine runs ZEO with that file'
    return None


def _location(candidate: Candidate) -> tuple[str, str | None]:
    blob_dir = candidate.server.blob_dir
    return candidate.file, blob_dir and os.path.realpath(blob_dir)


def _listed(candidates: list[Candidate]) -> str:
    return ' and '.join(sorted({described(it.server.data_fs) for it in candidates}))


def described(path: str) -> str:
    tid = last_tid(path)
    return '%s (last commit: %s)' % (path, utc(time_of(tid)) if tid else 'none')


# -- what a running ZEO shows ---------------------------------------------------------------------
class Answer(NamedTuple):
    """What ZEO has shown.  Unless it is current, it is no proof: ZEO may have been restarted since,
    on a file that no candidate names."""
    served: str | None
    last_tids: dict[str, int]   # of the files that it did not serve
    last_uses: dict[str, int]   # of the same files
    is_current: bool = False

    def rules_out(self, candidate: Candidate) -> bool:
        """A file that has been opened since may have come into use, even without a commit."""
        file = candidate.file
        is_unopened = self.last_uses.get(file) == candidate.last_use
        return is_unopened and self.last_tids[file] == last_tid(file)

    def contradicts(self, file: str) -> bool:
        """Return whether ZEO served another file, and no commit shows that this has replaced it."""
        tid = last_tid(file)
        if self.last_tids.get(file) == tid:
            return True
        if not self.served or self.served == file or not os.path.exists(self.served):
            return False
        return tid < last_tid(self.served)

    def described(self) -> str:
        if self.served and os.path.exists(self.served):
            return described(self.served)
        return 'another file'


def _answer(candidates: list[Candidate], address: str,
            memory: Path) -> tuple[Answer, list[Candidate]]:
    """Return ZEO's answer, and the candidates that it leaves.  The last run of a move finds ZEO
    stopped, so the answer is kept for that."""
    answers = read_json(str(memory))
    tids = _ask(address)
    if tids is None:
        kept = Answer(None, {}, {})
        if address in answers:
            kept = Answer(**answers[address])
        return kept, [it for it in candidates if not kept.rules_out(it)]
    # A copy has the same commits as the file in use, and another ZEO may lock an unrelated file.
    opened = [it for it in candidates if it.is_read_only or _is_locked(it.server.data_fs)]
    served = {it.file for it in opened
              if it.server.name in tids and has_tid(it.file, tids[it.server.name])}
    # A pack can remove the last commit from the file, while ZEO still reports it.
    possible = served or {it.file for it in opened}
    others = [it for it in candidates if it.file not in possible]
    answer = Answer(min(served) if len(served) == 1 else None,
                    last_tids={it.file: last_tid(it.file) for it in others},
                    last_uses={it.file: it.last_use for it in others})
    answers[address] = answer._asdict()
    make_etc(memory.parent)
    write_file(str(memory), json.dumps(answers).encode(), 0o600)
    return answer._replace(is_current=True), [it for it in candidates if it.file in possible]


def _ask(address: str) -> dict[str, int] | None:
    """Return the last tids of ZEO's storages by name, or None if it is stopped or demands TLS.

    This is the request of ZEO's monitoring.  It needs no pickles, and no ZEO in NEO's environment.
    """
    try:
        with _connect(address) as connection, connection.makefile('rb') as stream:
            connection.sendall(LENGTH.pack(4) + b'ruok')
            for _ in 'its protocol', 'its status':
                length, = LENGTH.unpack(stream.read(LENGTH.size))
                message = stream.read(min(length, MAX_MESSAGE))
        return {name.lower(): int(status['last-transaction'], 16)
                for name, status in json.loads(message).items()}
    except (OSError, struct.error, ValueError, LookupError, TypeError, AttributeError):
        return None


def _connect(address: str) -> socket.socket:
    if '/' not in address:
        host, _, port = address.rpartition(':')
        return socket.create_connection((host.strip('[]') or '127.0.0.1', int(port)), TIMEOUT)
    connection = socket.socket(socket.AF_UNIX)
    try:
        connection.settimeout(TIMEOUT)
        connection.connect(address)
    except OSError:
        connection.close()
        raise
    return connection


# -- what a file shows ----------------------------------------------------------------------------
def last_tid(path: str) -> int:
    """Return 0 if the file has no commit.  Damage is left for the copy to report."""
    tid = old_database.final_tid(path, os.path.getsize(path))
    if tid is None:
        tid = max(_intact_tids(path), default=0)
    return tid


def has_tid(path: str, tid: int) -> bool:
    last = last_tid(path)
    return tid == last or tid < last and tid in _intact_tids(path)


def _intact_tids(path: str) -> Iterator[int]:
    if os.path.getsize(path):
        with suppress(MigrationError):
            yield from DataFile(path).tids()


def _is_locked(path: str) -> bool:
    with keeping_stopped(path) as is_stopped:
        return not is_stopped


@contextmanager
def keeping_stopped(data_fs: str) -> Iterator[bool]:
    """Yield whether ZEO is stopped.  If so, it cannot open its database until the block ends."""
    try:
        file = open(data_fs + '.lock', 'rb')
    except FileNotFoundError:
        yield True
        return
    with file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
            is_stopped = True
        except BlockingIOError:
            is_stopped = False
        yield is_stopped
