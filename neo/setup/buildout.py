"""Finds the ZEO server and the Zope instances in the files that buildout has generated."""
import fcntl
import os
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from ZConfig.datatypes import asBoolean

from ..configuration.conf_syntax import UsageError
from .install.sections import Section, parse
from .install.zope import ZopeConf, path_in

BY_HAND = 'Follow docs/migration.md instead'
# With <serverzlibstorage>, the clients compress the records, and keep doing so.
TRANSPARENT = 'blobstorage', 'serverzlibstorage'


class ZeoServer(NamedTuple):
    data_fs: str
    blob_dir: str | None
    collects: bool              # False: `pack-gc false`


class Instances(NamedTuple):
    names: list[str]            # of their parts
    user: str
    python: str
    mounted: list[str]          # the names of their other databases


def zeo_server(buildout: Path) -> ZeoServer:
    """Raise UsageError unless the buildout has one ZEO server with one FileStorage."""
    found = sorted(buildout.glob('parts/*/etc/zeo.conf'))
    if len(found) != 1:
        raise UsageError('%s has %d files parts/*/etc/zeo.conf: give the directory of a buildout'
                         ' with one ZEO server. Without one, see docs/migration.md'
                         % (buildout, len(found)))
    text = found[0].read_text(errors='surrogateescape')
    lines = text.split('\n')
    try:
        outer, inner = _storage(parse(lines))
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
    return ZeoServer(data_fs, blob_dir, collects)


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


def instances(buildout: Path, included: str, user: str | None, python: str | None) -> Instances:
    """`included` is NEO's storage section.  Raise UsageError if an instance could not use it."""
    confs = {path.parents[1].name: ZopeConf(str(path), included)
             for path in sorted(buildout.glob('parts/*/etc/zope.conf'))}
    for name, conf in confs.items():
        if conf.is_switched:
            raise UsageError("[%s] already uses the cluster, so ZEO's data is not copied"
                             ' again. If the move was not finished, undo the edit, and run buildout'
                             % name)
    clients = {name: conf for name, conf in confs.items() if conf.uses_zeo()}
    if not clients:
        raise UsageError('%s has no Zope instance that is a client of ZEO. %s'
                         % (buildout, BY_HAND))
    users = {user or conf.user() for conf in clients.values()}
    if len(users) > 1:
        raise UsageError('the instances belong to the users %s, and must share one key: give the'
                         ' user that runs them with --user' % ' and '.join(sorted(users)))
    mounted = {name for conf in clients.values() for name in conf.other_databases()}
    return Instances([*clients], users.pop(),
                     python or _interpreter(buildout / 'bin' / min(clients)), sorted(mounted))


def _interpreter(script: Path) -> str:
    first = script.read_text(errors='replace').partition('\n')[0] if script.is_file() else ''
    words = first.removeprefix('#!').split()
    if not words or 'python' not in os.path.basename(words[0]):
        raise UsageError('%s does not name its interpreter: give that with --python' % script)
    return words[0]


@contextmanager
def keeping_stopped(server: ZeoServer) -> Iterator[bool]:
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
