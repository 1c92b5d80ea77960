"""The storage that a URI names is opened only after a guard has seen the options of all its parts.
"""
import io
import logging
import re
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, urlencode

import ZConfig
from ZODB.DemoStorage import DemoStorage
from ZODB.interfaces import IStorage, IStorageRestoreable

from ...history.errors import MigrationError, reason, without_passwords
from ...history.index_files import restricted_indexes
from ..private_names import check_relstorage
from .guards import RELSTORAGE_SCHEMES, ZEO_KINDS, DestinationGuard, Guard, SourceGuard
from .revision_lookups import relstorage_in
from .zope_file import PREFIX, ZopeFile, file_of

LOGGER = logging.getLogger('neo.migrate')
SCHEMA = '''<schema>
  <import package="ZODB"/>
  <multisection type="ZODB.storage" attribute="storages"/>
  <multisection type="ZODB.database" attribute="databases"/>
</schema>'''
DEMO = re.compile(r'demo:\((?P<base>.*)\)/\((?P<changes>.*)\)(#.*)?')
KNOWN_SCHEMES = 'file', 'zeo', 'neo', 'neos', 'postgres', 'mysql', 'oracle', 'sqlite'


@dataclass(frozen=True)
class OpenStorage:
    """A storage, with what its configuration says."""
    name: str
    storage: IStorage
    file: str | None = None                 # of the FileStorage inside the wrappers
    kinds: frozenset[str] = frozenset()     # of the storage and its wrappers
    keeps_history: bool = True
    collects: bool = True
    scratch: TemporaryDirectory[str] | None = None      # has its caches
    uri: str = field(default='', repr=False)            # may have a password
    files: tuple[str, ...] = ()                         # of all FileStorages inside it

    @property
    def may_be_file(self) -> bool:
        return bool(self.file or self.kinds & set(ZEO_KINDS))

    @property
    def is_relstorage(self) -> bool:
        return bool(self.kinds & {'relstorage', *RELSTORAGE_SCHEMES})

    def close(self) -> None:
        with self.scratch or nullcontext():
            self.storage.close()


class BackendSettings(NamedTuple):
    """What the Zope file at `path` says about its RelStorage, in this environment."""
    path: str
    is_read_only: bool
    names_variable: bool        # RELSTORAGE_READ_ONLY
    renames_sessions: bool      # so PostgreSQL does not show which ones write


def backend_settings(uri: str) -> BackendSettings | None:
    """Read the file as it is now.  Return None unless the URI names a Zope file whose database is
    in RelStorage, behind any wrappers, definitions and includes.  Raises MigrationError."""
    zope_file = ZopeFile.at(uri)
    if zope_file is None:
        return None
    sections: dict[str, dict[str, Any]] = {}
    try:
        for factory in zope_file.load(_schema()).storages:
            _visit(factory, lambda kind, options, file: sections.update({kind: options}))
    except Exception as error:          # each datatype has its own
        raise _not_opened(uri, error)
    if 'relstorage' not in sections:
        return None
    path, _ = file_of(uri)
    dsn = sections.get('postgresql', {}).get('dsn') or ''
    return BackendSettings(path, bool(sections['relstorage']['read_only']),
                           zope_file.names_variable, 'application_name' in dsn)


def open_for_reading(uri: str, checks_oids: bool = True) -> OpenStorage:
    """Nothing of the storage is created or changed.  Raises MigrationError."""
    return _open(uri, partial(SourceGuard, checks_oids=checks_oids))


def open_for_writing(uri: str) -> OpenStorage:
    """Nothing that the storage has is deleted.  Raises MigrationError."""
    opened = _open(uri, DestinationGuard)
    if not IStorageRestoreable.providedBy(opened.storage):
        opened.close()
        raise MigrationError('%s cannot preserve the original transaction ids' % opened.name)
    return opened


def _open(uri: str, make_guard: Callable[[str], Guard]) -> OpenStorage:
    scratch = TemporaryDirectory(prefix='neomigrate-', ignore_cleanup_errors=True)
    guard = make_guard(scratch.name)
    try:
        with guard, restricted_indexes():
            storage = _resolve(uri, guard)()
    except Exception as error:          # each storage and each parser has its own
        scratch.cleanup()
        raise _not_opened(uri, error)
    opened = OpenStorage(without_passwords(uri), storage, guard.file, frozenset(guard.kinds),
                         guard.keeps_history, guard.collects, scratch, uri, tuple(guard.files))
    relstorage = relstorage_in(storage)
    if relstorage is not None:
        try:
            check_relstorage(relstorage)
        except MigrationError:
            opened.close()
            raise
    return opened


def _not_opened(uri: str, error: Exception) -> MigrationError:
    return MigrationError('%s cannot be opened: %s' % (uri, reason(error)))


def _schema() -> Any:
    return ZConfig.loadSchemaFile(io.StringIO(SCHEMA))


def _resolve(uri: str, guard: Guard) -> Callable[[], IStorage]:
    """Return a function that opens the storage."""
    if uri.startswith(PREFIX):
        factory = _configured(uri)
        _visit(factory, guard.adjust)
        return factory.open
    if demo := DEMO.fullmatch(uri):
        guard.kinds.add('demostorage')
        base = _resolve(demo['base'], guard)
        if demo['changes'].startswith('memory:'):       # only its default one supports blobs
            return lambda: DemoStorage(base=base())
        changes = _resolve(demo['changes'], guard)
        return lambda: DemoStorage(base=base(), changes=changes())
    try:
        from zodburi import resolve_uri
    except ImportError:
        raise MigrationError('zodburi is not installed (pip install zodburi)')
    place, _, query = uri.strip().partition('?')
    scheme, _, path = place.partition('://')
    if scheme not in KNOWN_SCHEMES:
        factory, _ = resolve_uri(uri)
        if scheme != 'memory':
            LOGGER.warning('%s is an unknown kind of storage: opening it may change it',
                           without_passwords(uri))
        return factory
    options = {key.lower().replace('-', '_'): value for key, value in parse_qsl(query)}
    guard.adjust(scheme, options, path if scheme == 'file' else None)
    query = urlencode({key: value for key, value in options.items() if value is not None})
    factory, _ = resolve_uri('%s?%s' % (place, query))
    return factory


def _configured(uri: str) -> Any:
    """Return the factory of the file's first storage, or of the one that the fragment names."""
    schema = _schema()
    path, name = file_of(uri)
    if zope_file := ZopeFile.at(uri):
        config = zope_file.load(schema)
        name = ''
        for factory in config.storages:
            _visit(factory, _avoid_replicas)
            # That setting is for the backends, and stays on during the way back from NEO.
            _visit(factory, _clear_read_only)
    else:
        config, _ = ZConfig.loadConfig(schema, path)
    for factory in config.databases + config.storages:
        if not name or name == factory.name:
            return factory.config.storage if factory in config.databases else factory
    raise MigrationError('the file has no such storage or database')


def _avoid_replicas(kind: str, options: dict[str, Any], file: str | None) -> None:
    """A replica may lack the last commits, and does not have the sessions of the writers."""
    if kind == 'relstorage':
        options['ro_replica_conf'] = None


def _clear_read_only(kind: str, options: dict[str, Any], file: str | None) -> None:
    if kind == 'relstorage':
        options['read_only'] = False


def _visit(factory: Any, adjust: Callable[[str, dict[str, Any], str | None], None]) -> None:
    """Call `adjust`, as a guard has it, for a section, and then for all sections inside it."""
    section = getattr(factory, 'config', factory)
    if isinstance(section, list):
        for item in section:
            _visit(item, adjust)
    elif hasattr(section, 'getSectionType'):
        kind = section.getSectionType()
        adjust(kind, vars(section), section.path if kind == 'filestorage' else None)
        for name in section.getSectionAttributes():
            _visit(getattr(section, name), adjust)
