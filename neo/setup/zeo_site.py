"""Reads the ZEO server and the Zope instances of a site that `neoctl replace-zeo` is to move."""
import os
import re
from pathlib import Path
from typing import NamedTuple

from ZConfig.datatypes import asBoolean

from ..configuration.conf_syntax import UsageError
from ..copying.zodb.sections import Section, parse
from ..disk import exists, is_directory, is_file
from .install.zope import INCLUDE, ZopeConf, path_in, value_in
from .system import addresses_of, is_local

BY_HAND = 'Follow docs/migration.md instead'
SWITCHED = ("already uses the cluster, so ZEO's data is not copied again. If the move was not"
            ' finished, ')
SWITCHED_PART = '[%s] ' + SWITCHED + 'undo the edit, and run buildout'
SWITCHED_FILE = '%s ' + SWITCHED + 'stop Zope, and put zope.conf.before-neo back in its place'
WHICH_SERVER = ('Zope connects to ZEO, and %s has %s. If ZEO runs on this machine, give the file'
                ' that it runs with in --zeo-conf. Otherwise, see docs/migration.md')
SEVERAL = ('%s has several databases, and a cluster holds one: %s. Give the directory of one'
           ' instance, or see docs/migration.md')
KEEP_HISTORY, COLLECT_EVERY = '7d', '1d'
# Without buildout, the directory is an instance, has instances, or has backend/instance.
PLACES = '', '*/', '*/*/'
# With <serverzlibstorage>, the clients compress the records, and keep doing so.
TRANSPARENT = 'blobstorage', 'serverzlibstorage'
ZEO_SECTION = re.compile(r'^[ \t]*<zeo\b.*?^[ \t]*</zeo\b', re.I | re.M | re.S)


class ZeoServer(NamedTuple):
    data_fs: str
    blob_dir: str | None
    collects: bool              # False: `pack-gc false`
    address: str                # empty if Zope opens the file itself
    name: str                   # of the storage


class Instance(NamedTuple):
    name: str                   # of its part, or without buildout the path of its zope.conf
    with_eggs: Path | None      # buildout's interpreter for the part


class Instances(NamedTuple):
    each: list[Instance]
    user: str                   # runs them, and gets the secret
    python: str
    may_mount: bool             # other databases
    has_buildout: bool

    @property
    def names(self) -> list[str]:
        return [instance.name for instance in self.each]


def find(directory: Path, included: str, user: str | None = None, python: str | None = None,
         zeo_conf: Path | None = None) -> tuple[ZeoServer, Instances]:
    """Return the site's database, and the instances that use it.

    `included` is NEO's storage section.  Raise UsageError unless there is one FileStorage, and each
    instance could use that section in its place.
    """
    if not is_directory(directory):
        raise UsageError('there is no directory %s' % directory)
    # A link such as `current` stays in the paths, so that they outlast the next deployment.
    directory = Path(os.path.abspath(directory))
    parts = sorted(directory.glob('parts/*/etc/zope.conf'))
    # Some sites without buildout have a directory `parts` too.
    signs = ['buildout.cfg', '.installed.cfg', *['bin/' + path.parents[1].name for path in parts]]
    has_buildout = bool(parts) and any(exists(directory / sign) for sign in signs)
    if has_buildout:
        paths = {path.parents[1].name: path for path in parts}
    else:
        paths = {str(path): path for path in _files(directory, 'etc/zope.conf')}
    if not paths:
        raise UsageError('%s has no Zope instance: give the directory of buildout.cfg, or the one'
                         ' that has instance/etc/zope.conf' % directory)
    confs = {name: _zope_conf(path, included) for name, path in paths.items()}
    for name, conf in confs.items():
        if conf.is_switched:
            raise UsageError(SWITCHED_PART % name if has_buildout else SWITCHED_FILE % name)

    if zeo_conf:
        server = _read_conf(zeo_conf)
    elif any(conf.uses_zeo() for conf in confs.values()):
        server = _read_conf(_only_zeo_conf(directory, has_buildout))
    else:
        server = _only_own_file(directory, list(confs.values()))
    clients = _clients(confs, server)
    if not clients:
        raise UsageError('%s has no Zope instance that is a client of ZEO. %s'
                         % (directory, BY_HAND))

    instances = []
    for name in clients:
        with_eggs = paths[name].parents[1] / 'bin/interpreter' if has_buildout else None
        instances.append(Instance(name, with_eggs))
    if python is None and has_buildout:
        python = _interpreter(directory / 'bin' / min(clients))
    elif python is None:
        python = _environment(directory)
    may_mount = any(conf.other_databases() or conf.includes_files() for conf in clients.values())
    return server, Instances(instances, user or _owner(clients), os.path.abspath(python),
                             may_mount, has_buildout)


def _files(directory: Path, *names: str) -> list[Path]:
    """Return the files with these names in PLACES, each under one of its paths."""
    found: dict[Path, Path] = {}
    for pattern in [place + name for place in PLACES for name in names]:
        for path in filter(is_file, sorted(directory.glob(pattern))):
            found.setdefault(path.resolve(), path)
    return sorted(found.values())


def _owner(clients: dict[str, ZopeConf]) -> str:
    users = {conf.user() for conf in clients.values()}
    if len(users) > 1:
        raise UsageError('the instances belong to the users %s, and must share one secret: give the'
                         ' user that runs them with --user' % ' and '.join(sorted(users)))
    return users.pop()


def _only_zeo_conf(directory: Path, has_buildout: bool) -> Path:
    if has_buildout:                    # its other files are templates
        found = sorted(directory.glob('parts/*/etc/zeo.conf'))
    else:
        found = _files(directory, 'zeo*.conf', 'etc/zeo*.conf')
    if len(found) != 1:
        raise UsageError(WHICH_SERVER % (directory, ' and '.join(map(str, found)) or 'no zeo.conf'))
    return found[0]


def _only_own_file(directory: Path, confs: list[ZopeConf]) -> ZeoServer:
    found = list(map(_own_file, confs))
    if len({(server.data_fs, server.blob_dir) for server in found}) > 1:
        raise UsageError(SEVERAL % (directory, ' and '.join([server.data_fs for server in found])))
    return found[0]


def _read_conf(path: Path) -> ZeoServer:
    text = path.read_text(errors='surrogateescape')
    try:
        if INCLUDE.search(text):
            raise ValueError('it includes other files, which may define more storages')
        sections = parse(text.split('\n'))
        keys = dict(key for it in sections if it.kind == 'zeo' for key in it.keys)
        if asBoolean(keys.get('read-only', 'false')):
            raise ValueError('the server is read-only, and Zope would have to take that over')
        if 'address' not in keys:
            raise ValueError('its <zeo> has no address')
        server = _file_storage(sections, text)
    except ValueError as error:
        raise UsageError('%s: %s. %s' % (path, error, BY_HAND))
    section = ZEO_SECTION.search(text)  # a <syslog> has an address too
    address = section and value_in('address', section[0], text)
    # The port is enough, even if the host comes from an environment variable.
    return _existing(server._replace(address=address or keys['address']), path)


def _own_file(conf: ZopeConf) -> ZeoServer:
    """Describe the FileStorage of an instance without ZEO, which is cookiecutter's default."""
    text = Path(conf.path).read_text(errors='surrogateescape')
    main = next(it for it in parse(text.split('\n')) if ('mount-point', '/') in it.keys)
    try:
        return _existing(_file_storage(main.children, text), Path(conf.path))
    except ValueError:
        raise UsageError('%s uses neither ZEO nor a plain FileStorage with an absolute path. %s'
                         % (conf.path, BY_HAND))


def _file_storage(sections: list[Section], text: str) -> ZeoServer:
    """Describe the only storage among the sections of `text`, or raise ValueError."""
    outer, inner = _storage(sections)
    collects = asBoolean(dict(inner.keys).get('pack-gc', 'true'))
    section = '\n'.join(text.split('\n')[outer.first:outer.last + 1])
    data_fs = path_in('path', section, text)
    blob_dir = path_in('blob-dir', section, text)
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
        if conf.uses_zeo() and not (storage == server.name and _addresses_of(conf, server.address)):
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


def _addresses_of(conf: ZopeConf, server: str) -> list[str]:
    """Return the addresses by which an instance may reach this server.  An address is a socket's
    path, a port, or HOST:PORT."""
    def reaches(address: str) -> bool:
        host, _, port = address.rpartition(':')
        if '/' in address and '/' in server:
            return os.path.realpath(address) == os.path.realpath(server)
        return port == server.rpartition(':')[2] and (
            not host or any(map(is_local, addresses_of(host.strip('[]')))))
    written = [conf.expanded(value) for key, value in conf.storage_keys() if key == 'server']
    return list(filter(reaches, written))


def policies(server: ZeoServer, zopes: Instances) -> dict[str, str]:
    """Return the settings for packs.  Another database may refer to what looks like garbage."""
    if server.collects and not zopes.may_mount:
        return {'keep-history': KEEP_HISTORY, 'collect-every': COLLECT_EVERY}
    return {'pack-gc': 'false', 'keep-history': KEEP_HISTORY}


def _interpreter(script: Path) -> str:
    first = script.read_text(errors='replace').partition('\n')[0] if is_file(script) else ''
    words = first.removeprefix('#!').split()
    if not words or 'python' not in os.path.basename(words[0]):
        raise UsageError('%s does not name its interpreter: give that with --python' % script)
    return words[0]


def _environment(directory: Path) -> str:
    """Return the interpreter of the only virtual environment with Zope in or beside the site."""
    places = [directory, directory / '.venv', directory / 'venv', directory.parent / '.venv']
    found = [place / 'bin/python' for place in places if exists(place / 'bin/runwsgi')]
    if len(found) != 1:
        examples = ' or '.join(map(str, found)) or '/opt/zope/bin/python'
        raise UsageError("Zope's virtual environment is unknown: give its interpreter with"
                         ' --python, such as ' + examples)
    return str(found[0])
