"""Finds the ZEO server and the Zope instances in the files that buildout has generated."""
import fcntl
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from ZConfig.datatypes import asBoolean

from ..configuration.conf_syntax import UsageError
from .bundles.layout import addresses_of
from .install.checks import is_local
from .install.sections import Section, parse
from .install.zope import INCLUDE, ZopeConf, path_in

BY_HAND = 'Follow docs/migration.md instead'
KEEP_HISTORY, COLLECT_EVERY = '7d', '1d'
# With <serverzlibstorage>, the clients compress the records, and keep doing so.
TRANSPARENT = 'blobstorage', 'serverzlibstorage'


class AlreadySwitched(UsageError):
    """An instance uses the cluster."""


class ZeoServer(NamedTuple):
    data_fs: str
    blob_dir: str | None
    collects: bool              # False: `pack-gc false`
    address: str
    name: str                   # of the storage


class Instances(NamedTuple):
    names: list[str]            # of their parts
    user: str
    python: str
    may_mount: bool             # other databases


def zeo_server(buildout: Path) -> ZeoServer:
    """Raise UsageError unless the buildout has one ZEO server with one FileStorage."""
    if not buildout.is_dir():
        raise UsageError('there is no directory %s' % buildout)
    found = sorted(buildout.glob('parts/*/etc/zeo.conf'))
    if not found:
        raise UsageError('%s has no file parts/*/etc/zeo.conf: give the directory of'
                         ' buildout.cfg. For a site without buildout or ZEO, see docs/migration.md'
                         % buildout)
    if len(found) > 1:
        raise UsageError('%s has %d ZEO servers. %s' % (buildout, len(found), BY_HAND))
    text = found[0].read_text(errors='surrogateescape')
    lines = text.split('\n')
    try:
        if INCLUDE.search(text):
            raise ValueError('it includes other files, which may define more storages')
        sections = parse(lines)
        outer, inner = _storage(sections)
        settings = dict(key for it in sections if it.kind == 'zeo' for key in it.keys)
        if asBoolean(settings.get('read-only', 'false')):
            raise ValueError('the server is read-only, and Zope would have to take that over')
        collects = asBoolean(dict(inner.keys).get('pack-gc', 'true'))
    except ValueError as error:
        raise UsageError('%s: %s. %s' % (found[0], error, BY_HAND))
    section = '\n'.join(lines[outer.first:outer.last + 1])
    data_fs, blob_dir = (path_in(key, section, text) for key in ('path', 'blob-dir'))
    if data_fs is None or blob_dir is None and 'blob-dir' in section:
        raise UsageError("%s: the database's location depends on ZEO's environment. %s"
                         % (found[0], BY_HAND))
    if not os.path.isfile(data_fs):
        raise UsageError('%s names %s, which does not exist' % (found[0], data_fs))
    return ZeoServer(data_fs, blob_dir, collects, settings.get('address', ''), outer.name or '1')


def _storage(sections: list[Section]) -> tuple[Section, Section]:
    """Return the storage's outermost section, and its <filestorage>."""
    storages = [it for it in sections if it.kind not in ('zeo', 'runner', 'eventlog')]
    if len(storages) != 1:
        raise ValueError('it has %d storages, and a cluster holds one' % len(storages))
    inner = storages[0]
    while inner.kind in TRANSPARENT and len(inner.children) == 1:
        inner, = inner.children
    if inner.kind != 'filestorage':
        raise ValueError('Zope would have to take over its <%s>' % inner.kind)
    return storages[0], inner


def instances(buildout: Path, server: ZeoServer, included: str, user: str | None,
              python: str | None) -> Instances:
    """Return those that use the server's database.  `included` is NEO's storage section.  Raise
    UsageError if one of them could not use that."""
    clients = {}
    for path in sorted(buildout.glob('parts/*/etc/zope.conf')):
        name, conf = path.parents[1].name, _zope_conf(path, included)
        if conf.is_switched:
            raise AlreadySwitched(
                "[%s] already uses the cluster, so ZEO's data is not copied again. If the move was"
                ' not finished, undo the edit, and run buildout' % name)
        if conf.uses_zeo() and not _is_client(conf, server):
            raise UsageError('[%s] is not a client of the storage %s at %s, which this buildout'
                             ' has. %s' % (name, server.name, server.address, BY_HAND))
        if conf.uses_zeo() or conf.database_file() == server.data_fs:
            clients[name] = conf
    if not clients:
        raise UsageError('%s has no Zope instance that is a client of ZEO. %s'
                         % (buildout, BY_HAND))
    users = {user or conf.user() for conf in clients.values()}
    if len(users) > 1:
        raise UsageError('the instances belong to the users %s, and must share one key: give the'
                         ' user that runs them with --user' % ' and '.join(sorted(users)))
    may_mount = any(conf.other_databases() or conf.includes_files() for conf in clients.values())
    return Instances([*clients], users.pop(),
                     python or _interpreter(buildout / 'bin' / min(clients)), may_mount)


def _zope_conf(path: Path, included: str) -> ZopeConf:
    try:
        return ZopeConf(str(path), included)
    except UsageError as error:
        raise UsageError('%s. %s' % (str(error).partition(': omit --zope')[0], BY_HAND))


def _is_client(conf: ZopeConf, server: ZeoServer) -> bool:
    """An address is a socket's path, a port, or HOST:PORT."""
    def reaches(address: str) -> bool:
        host, _, port = address.rpartition(':')
        return port == server.address.rpartition(':')[2] and (
            not host or any(map(is_local, addresses_of(host.strip('[]')))))
    keys = conf.storage_keys()
    return dict(keys).get('storage', '1').lower() == server.name and any(
        reaches(value) for key, value in keys if key == 'server')


def policies(server: ZeoServer, zopes: Instances) -> dict[str, str]:
    """Return the settings for packs.  Another database may refer to what looks like garbage."""
    if server.collects and not zopes.may_mount:
        return {'keep-history': KEEP_HISTORY, 'collect-every': COLLECT_EVERY}
    return {'pack-gc': 'false', 'keep-history': KEEP_HISTORY}


def _interpreter(script: Path) -> str:
    first = script.read_text(errors='replace').partition('\n')[0] if script.is_file() else ''
    words = first.removeprefix('#!').split()
    if not words or 'python' not in os.path.basename(words[0]):
        raise UsageError('%s does not name its interpreter: give that with --python' % script)
    return words[0]


def is_stopped_during(server: ZeoServer, copy: Callable[[], object]) -> bool:
    """Call `copy`, and return whether ZEO was stopped all the while."""
    def state() -> tuple[int, int]:
        found = os.stat(server.data_fs)
        return found.st_size, found.st_mtime_ns
    with _keeping_stopped(server) as was_stopped:
        before = state()
        copy()
        # If there was no lock file, nothing has kept ZEO from starting.
        with _keeping_stopped(server) as is_stopped:
            return was_stopped and is_stopped and state() == before


@contextmanager
def _keeping_stopped(server: ZeoServer) -> Iterator[bool]:
    """Yield whether ZEO is stopped.  If so, it cannot open its database until the block ends."""
    try:
        file = open(server.data_fs + '.lock', 'rb')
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
