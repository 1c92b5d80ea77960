"""Reads the ZEO server and the Zope instances of a site that `neoctl replace-zeo` is to move."""
import fcntl
import os
import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from ZConfig.datatypes import asBoolean

from ..configuration.conf_syntax import UsageError
from . import site_files
from .bundles.layout import addresses_of
from .install.checks import is_local
from ..copying.zodb.sections import Section, parse
from .install.zope import INCLUDE, ZopeConf, path_in, value_in
from .site_files import ServerSettings, Service

BY_HAND = 'Follow docs/migration.md instead'
SWITCHED = ("already uses the cluster, so ZEO's data is not copied again. If the move was not"
            ' finished, ')
SWITCHED_PART = '[%s] ' + SWITCHED + 'undo the edit, and run buildout'
SWITCHED_FILE = '%s ' + SWITCHED + 'stop Zope, and put zope.conf.before-neo back in its place'
NO_SERVER = ('Zope connects to %s, but no zeo.conf in %s and no service of this machine describes'
             " that ZEO server. If it runs here, put a link to its zeo.conf into that directory."
             ' Otherwise, see docs/migration.md')
SEVERAL = ('%s has several databases, and a cluster holds one: %s. Rename any zeo.conf that is not'
           ' in use, or give the directory of one instance. Otherwise, see docs/migration.md')
KEEP_HISTORY, COLLECT_EVERY = '7d', '1d'
# With <serverzlibstorage>, the clients compress the records, and keep doing so.
TRANSPARENT = 'blobstorage', 'serverzlibstorage'
ZEO_SECTION = re.compile(r'^[ \t]*<zeo\b.*?^[ \t]*</zeo\b', re.I | re.M | re.S)


class AlreadySwitched(UsageError):
    """An instance uses the cluster."""


class ZeoServer(NamedTuple):
    data_fs: str
    blob_dir: str | None
    collects: bool              # False: `pack-gc false`
    address: str
    name: str                   # of the storage


class Instances(NamedTuple):
    names: list[str]            # of their parts, or without buildout the paths of their zope.conf
    user: str
    python: str
    may_mount: bool             # other databases
    has_buildout: bool


def find(directory: Path, included: str, services: list[Service], user: str | None,
         python: str | None) -> tuple[ZeoServer, Instances]:
    """Return the site's database, and the instances that use it.

    `included` is NEO's storage section.  Raise UsageError unless there is one FileStorage, and each
    instance could use that section in its place.
    """
    if not directory.is_dir():
        raise UsageError('there is no directory %s' % directory)
    directory = directory.resolve()
    parts = sorted(directory.glob('parts/*/etc/zope.conf'))
    # Some sites without buildout have a directory `parts` too.
    signs = ['buildout.cfg', '.installed.cfg', *['bin/' + path.parents[1].name for path in parts]]
    has_buildout = bool(parts) and any((directory / sign).exists() for sign in signs)
    if has_buildout:
        paths = {path.parents[1].name: path for path in parts}
    else:
        paths = {str(path): path for path in site_files.zope_confs(directory)}
    if not paths:
        raise UsageError('%s has no Zope instance: give the directory of buildout.cfg, or the one'
                         ' that has instance/etc/zope.conf' % directory)
    confs = {name: _zope_conf(path, included) for name, path in paths.items()}
    for name, conf in confs.items():
        if conf.is_switched:
            raise AlreadySwitched(SWITCHED_PART % name if has_buildout else SWITCHED_FILE % name)

    server = _server(directory, list(confs.values()), services)
    clients = _clients(confs, server)
    if not clients:
        raise UsageError('%s has no Zope instance that is a client of ZEO. %s'
                         % (directory, BY_HAND))
    users = {user or conf.user() for conf in clients.values()}
    if len(users) > 1:
        raise UsageError('the instances belong to the users %s, and must share one key: give the'
                         ' user that runs them with --user' % ' and '.join(sorted(users)))
    if python is None and has_buildout:
        python = _interpreter(directory / 'bin' / min(clients))
    elif python is None:
        python = _environment([paths[name] for name in clients], directory, services)
    may_mount = any(conf.other_databases() or conf.includes_files() for conf in clients.values())
    return server, Instances([*clients], users.pop(), os.path.abspath(python), may_mount,
                             has_buildout)


def _server(directory: Path, confs: list[ZopeConf], services: list[Service]) -> ZeoServer:
    """Return the server of a buildout, the one that the instances connect to, or their own file."""
    clients = [conf for conf in confs if conf.uses_zeo()]
    if parts := sorted(directory.glob('parts/*/etc/zeo.conf')):
        found = [_read_conf(ServerSettings(path, path)) for path in parts]
    elif clients:
        found = [_read_server(settings) for settings in site_files.servers(directory, services)
                 if any(_connects_to(conf, _address(settings)) for conf in clients)]
    else:
        found = [_own_file(conf) for conf in confs]
    if not found:
        raise UsageError(NO_SERVER % (dict(clients[0].storage_keys()).get('server'), directory))
    if len({(server.data_fs, server.blob_dir) for server in found}) > 1:
        raise UsageError(SEVERAL % (directory, ' and '.join([server.data_fs for server in found])))
    return found[0]


def _address(settings: ServerSettings) -> str:
    if settings.address or settings.conf is None:
        return settings.address or ''
    text = settings.conf.read_text(errors='surrogateescape')
    found = ZEO_SECTION.search(text)    # a <syslog> has an address too
    section = found[0] if found else ''
    written = re.search(r'(?mi)^[ \t]*address[ \t]+(.*\S)', section)
    # The port is enough, even if the host comes from an environment variable.
    return value_in('address', section, text) or (written[1] if written else '')


def _read_server(settings: ServerSettings) -> ZeoServer:
    if not settings.files:
        return _read_conf(settings)
    if len(settings.files) > 1:
        raise UsageError('%s: it has %d storages, and a cluster holds one. %s'
                         % (settings.source, len(settings.files), BY_HAND))
    # The option -f of runzeo serves no blobs.
    server = ZeoServer(settings.files[0], None, True, _address(settings), '1')
    return _existing(server, settings.source)


def _read_conf(settings: ServerSettings) -> ZeoServer:
    text = settings.source.read_text(errors='surrogateescape')
    try:
        if INCLUDE.search(text):
            raise ValueError('it includes other files, which may define more storages')
        sections = parse(text.split('\n'))
        keys = dict(key for it in sections if it.kind == 'zeo' for key in it.keys)
        if asBoolean(keys.get('read-only', 'false')):
            raise ValueError('the server is read-only, and Zope would have to take that over')
        server = _file_storage(sections, text, settings.directory)
    except ValueError as error:
        raise UsageError('%s: %s. %s' % (settings.source, error, BY_HAND))
    return _existing(server._replace(address=_address(settings)), settings.source)


def _own_file(conf: ZopeConf) -> ZeoServer:
    """Describe the FileStorage of an instance without ZEO, which is cookiecutter's default."""
    text = Path(conf.path).read_text(errors='surrogateescape')
    main = next(it for it in parse(text.split('\n')) if ('mount-point', '/') in it.keys)
    try:
        return _existing(_file_storage(main.children, text, None), Path(conf.path))
    except ValueError:
        raise UsageError('%s uses neither ZEO nor a plain FileStorage with an absolute path. %s'
                         % (conf.path, BY_HAND))


def _file_storage(sections: list[Section], text: str, directory: str | None) -> ZeoServer:
    """Describe the only storage among the sections of `text`, or raise ValueError.  Paths may be
    relative to `directory`, if that is known."""
    outer, inner = _storage(sections)
    collects = asBoolean(dict(inner.keys).get('pack-gc', 'true'))
    section = '\n'.join(text.split('\n')[outer.first:outer.last + 1])
    data_fs = path_in('path', section, text, directory)
    blob_dir = path_in('blob-dir', section, text, directory)
    if data_fs is None or blob_dir is None and re.search(r'(?mi)^\s*blob-dir\s', section):
        raise ValueError("the database's location depends on ZEO's environment or working"
                         ' directory: write absolute paths there')
    return ZeoServer(data_fs, blob_dir, collects, '', outer.name or '1')


def _existing(server: ZeoServer, source: Path) -> ZeoServer:
    if not os.path.isfile(server.data_fs):
        raise UsageError('%s names %s, which does not exist' % (source, server.data_fs))
    return server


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


def _clients(confs: dict[str, ZopeConf], server: ZeoServer) -> dict[str, ZopeConf]:
    clients = {}
    for name, conf in confs.items():
        storage = dict(conf.storage_keys()).get('storage', '1').lower()
        if conf.uses_zeo() and not (storage == server.name and _connects_to(conf, server.address)):
            raise UsageError('[%s] is not a client of the storage %s at %s, which this site has. %s'
                             % (name, server.name, server.address, BY_HAND))
        if conf.uses_zeo() or conf.database_file() == server.data_fs:
            clients[name] = conf
    return clients


def _zope_conf(path: Path, included: str) -> ZopeConf:
    try:
        return ZopeConf(str(path), included)
    except UsageError as error:
        raise UsageError('%s. %s' % (str(error).partition(': omit --zope')[0], BY_HAND))


def _connects_to(conf: ZopeConf, server: str) -> bool:
    """An address is a socket's path, a port, or HOST:PORT."""
    def reaches(address: str) -> bool:
        host, _, port = conf.expanded(address).rpartition(':')
        return port == server.rpartition(':')[2] and (
            not host or any(map(is_local, addresses_of(host.strip('[]')))))
    return any(reaches(value) for key, value in conf.storage_keys() if key == 'server')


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


def _environment(confs: list[Path], directory: Path, services: list[Service]) -> str:
    found = {python for conf in confs
             for python in site_files.interpreters(conf, directory, services)}
    if len(found) != 1:
        examples = ' or '.join(sorted(found)) or '/opt/zope/bin/python'
        raise UsageError("Zope's virtual environment is unknown: give its interpreter with"
                         ' --python, such as ' + examples)
    return found.pop()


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
