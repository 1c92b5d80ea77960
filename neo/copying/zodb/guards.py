"""Other storages create and delete nothing of their site when they are opened and closed."""
import logging
import os
from contextlib import ExitStack
from pkgutil import resolve_name
from tempfile import mkdtemp
from typing import Any

from ZODB.blob import LAYOUT_MARKER, FilesystemHelper

from ...history.errors import MigrationError
from ..filestorage.data_file import DataFile
from ..room import blob_cache_size

OWN_SESSIONS = 'neomigrate'     # their application_name in PostgreSQL
RELSTORAGE_SCHEMES = 'postgres', 'mysql', 'oracle', 'sqlite'
ZEO_KINDS = 'zeo', 'zeoclient', 'clientstorage'
WITH_BLOB_CACHE = *ZEO_KINDS, 'neo', 'neos', 'neostorage', 'relstorage', *RELSTORAGE_SCHEMES
# These options name caches and logs of the application, which may be running.
APPLICATION_FILES = 'client', 'var', 'cache_path', 'cache_local_dir', 'cache_servers', 'logfile'


class Guard(ExitStack):
    """The context in which a storage is opened.  Its caches go into the directory `scratch`."""

    def __init__(self, scratch: str) -> None:
        super().__init__()
        self._scratch = scratch
        self.file: str | None = None    # of the FileStorage inside the wrappers
        self.files: list[str] = []      # a DemoStorage may have two
        self.keeps_history = self.collects = True
        self.kinds: set[str] = set()    # of the storage and its wrappers

    def adjust(self, kind: str, options: dict[str, Any], file: str | None) -> None:
        """Check and change the options of one section type or URI scheme; None removes an option.
        `file` is the path of a FileStorage.  A wrapper comes before the storage inside it."""
        self.kinds.add(kind)
        if file is not None:
            self.file = file
            self.files.append(file)
            options['create'] = 0
        if kind in WITH_BLOB_CACHE:
            self._replace_caches(kind, options)
        if options.get('keep_history') is not None:
            self.keeps_history = is_true(options['keep_history'])
        if options.get('pack_gc') is not None:
            self.collects &= is_true(options['pack_gc'])
        if kind == 'pgjsonb':
            from .pgjsonb_storage import CompleteStorage
            self.keeps_history = is_true(options.get('history_preserving'))
            self._override('zodb_pgjsonb.storage', 'PGJsonbStorage', CompleteStorage)
            options['blob_temp_dir'] = mkdtemp(dir=self._scratch)   # closing deletes it
            options['blob_cache_dir'] = None
            # It warns of a rollback after each iteration.
            logging.getLogger('psycopg.pool').setLevel(logging.ERROR)

    def _replace_caches(self, kind: str, options: dict[str, Any]) -> None:
        options.update(dict.fromkeys(APPLICATION_FILES))
        directory = _blob_dir(options)
        if is_true(options.get('shared_blob_dir')):
            options['blob_cache_size'] = None
        elif kind in ('relstorage', *RELSTORAGE_SCHEMES) and os.path.isdir('%s/0x00' % directory):
            raise MigrationError('%s is not a cache: set shared-blob-dir' % directory)
        elif directory or kind in ZEO_KINDS:    # ZEO cannot be asked for files without a cache
            options['blob_dir'] = mkdtemp(dir=self._scratch)
            options['blob_cache_size'] = blob_cache_size()

    def _override(self, where: str, name: str, value: object) -> None:
        """Replace what no option controls, until the storage is open."""
        owner = resolve_name(where)
        self.callback(setattr, owner, name, getattr(owner, name))
        setattr(owner, name, value)


class DestinationGuard(Guard):

    _blob_dir: str | None = None

    def adjust(self, kind: str, options: dict[str, Any], file: str | None) -> None:
        if kind == 'pgjsonb':
            raise MigrationError(
                'an export into zodb-pgjsonb is not possible, but the method copyTransactionsFrom'
                ' of that storage works: see docs/migration.md. Nothing was copied')
        super().adjust(kind, options, file)
        self._blob_dir = _blob_dir(options) or self._blob_dir
        if file is None or os.path.exists(file) or not os.path.isdir(self._blob_dir or ''):
            return
        if set(os.listdir(self._blob_dir)) - {LAYOUT_MARKER, 'tmp'}:
            raise MigrationError('%s is not empty, but %s is new: specify an empty blob directory'
                                 % (self._blob_dir, file))


class SourceGuard(Guard):
    """With `checks_oids`, a file is refused if one of its records names the wrong object."""

    def __init__(self, scratch: str, checks_oids: bool) -> None:
        super().__init__(scratch)
        self._checks_oids = checks_oids

    def adjust(self, kind: str, options: dict[str, Any], file: str | None) -> None:
        super().adjust(kind, options, file)
        options['read_only'] = 1
        options['read_only_fallback'] = None    # with it, ZEO ignores read_only
        if directory := _blob_dir(options):
            self._protect_blobs(directory)
        if file is not None:
            DataFile(file, self._checks_oids).check_intact()
        if options.get('before_from_file'):
            os.stat(options['before_from_file'])
        if kind in ('sqlite', 'sqlite3'):
            os.stat(os.path.join(options['data_dir'], 'main.sqlite3'))
        if kind == 'relstorage':
            options['create_schema'] = False
        elif kind == 'postgresql':
            options['dsn'] = _with_own_name(options.get('dsn') or '')
        elif kind in RELSTORAGE_SCHEMES:
            self._override('relstorage.options:Options', 'create_schema', False)
        elif kind == 'pgjsonb':
            from .pgjsonb_storage import check_schema
            # It has no read-only mode, and would lock and alter its tables.
            self._override('zodb_pgjsonb.storage', 'install_schema', check_schema)
            options['cache_warm_pct'] = 0       # the statistics have a table too

    def _protect_blobs(self, directory: str) -> None:
        if os.path.dirname(directory) == self._scratch:
            return
        if not os.path.isdir(directory):
            raise MigrationError('there is no blob directory %s' % directory)
        create = FilesystemHelper.create

        def create_others(files: Any) -> None:
            """Even a read-only storage would add a layout marker and a directory for uploads."""
            if os.path.abspath(files.base_dir) != os.path.abspath(directory):
                create(files)

        self._override('ZODB.blob:FilesystemHelper', 'create', create_others)


def _with_own_name(dsn: str) -> str:
    """Return a DSN whose sessions differ from the site's.  The last value of a key counts."""
    if not dsn.startswith(('postgres://', 'postgresql://')):
        return ('%s application_name=%s' % (dsn, OWN_SESSIONS)).lstrip()
    separator = '&' if '?' in dsn else '?'
    return '%s%sapplication_name=%s' % (dsn, separator, OWN_SESSIONS)


def is_true(value: object) -> bool:
    return str(value).lower() in ('1', 'true', 'yes', 'on')


def _blob_dir(options: dict[str, Any]) -> str | None:
    return options.get('blob_dir') or options.get('blobstorage_dir')
