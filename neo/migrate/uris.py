"""Open the storage that a URI names, after a guard has seen the options of each of its parts."""
import io
import logging
import re
from collections.abc import Callable, Iterator
from tempfile import TemporaryDirectory
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import ZConfig
from ZODB.DemoStorage import DemoStorage
from ZODB.interfaces import IStorageRecordInformation
from ZODB.utils import u64

from ..cluster.table.facts import Facts
from ..copying.readers import Reader, SingleReader
from ..copying.sides import DamagedSource, Highest, StorageSide
from ..copying.sql_readers import RelStorageReader, unwrapped
from ..history.errors import MigrationError, reason, without_passwords
from ..history.index_files import restricted_indexes
from ..history.records import Past, without_pointers
from .census import Census
from .guards import RELSTORAGE_SCHEMES, ZEO_KINDS, DestinationGuard, Guard, SourceGuard

LOGGER = logging.getLogger('neo.migrate')
SCHEMA = '''<schema>
  <import package="ZODB"/>
  <multisection type="ZODB.storage" attribute="storages"/>
  <multisection type="ZODB.database" attribute="databases"/>
</schema>'''
DEMO = re.compile(r'demo:\((?P<base>.*)\)/\((?P<changes>.*)\)(#.*)?')
KNOWN_SCHEMES = 'file', 'zeo', 'neo', 'neos', 'postgres', 'mysql', 'oracle', 'sqlite'


class URISide(StorageSide):

    def __init__(self, uri: str, read_only: bool, may_lack_files: bool = True,
                 checks_oids: bool = True) -> None:
        self._scratch = TemporaryDirectory(prefix='neomigrate-', ignore_cleanup_errors=True)
        guard = (SourceGuard if read_only else DestinationGuard)(self._scratch.name)
        guard.checks_oids = self.checks_oids = checks_oids
        try:
            with guard, restricted_indexes():
                storage = _resolve(uri, guard)()
        except Exception as error:      # each storage and each parser has its own
            self._scratch.cleanup()
            raise MigrationError('%s cannot be opened: %s' % (uri, reason(error)))
        super().__init__(without_passwords(uri), storage, may_lack_files)
        self.file = guard.file
        self.keeps_history = guard.keeps_history
        self.kinds = guard.kinds
        self.may_be_file = bool(guard.file or guard.kinds & set(ZEO_KINDS))
        self._is_relstorage = bool(guard.kinds & {'relstorage', *RELSTORAGE_SCHEMES})
        self.hides_packs = 'pgjsonb' in guard.kinds
        self._collects = guard.collects
        self._census: Census | None = None

    def facts(self) -> Facts:
        return super().facts()._replace(collects=self._collects)

    def survey(self, update: Callable[[int, int], None]) -> Highest:
        if self.checks_oids and self.kinds & set(ZEO_KINDS) and 'demostorage' not in self.kinds:
            self._census = Census(self.name, self.storage)
        highest = super().survey(update)
        if self._census is not None:
            self._census.check()
        return highest

    def _note_surveyed(self, record: IStorageRecordInformation) -> None:
        if self._census is not None:
            self._census.note(record)

    def reader(self) -> Reader:
        base, decode = unwrapped(self.storage)
        package = type(base).__module__.partition('.')[0]
        if package == 'relstorage' and 'oracle' not in self.kinds:      # its SQL differs
            return RelStorageReader(self.storage, base, decode)
        if 'pgjsonb' in self.kinds:
            from .pgjsonb import CompleteStorage, PGJsonbReader
            if isinstance(base, CompleteStorage):
                return PGJsonbReader(self.storage, base, self.keeps_history)
        return (SingleReader if self._is_relstorage else Reader)(self.storage)

    def adopt_settings(self, facts: Facts) -> list[str]:
        if not self._collects:          # its configuration has that setting already
            facts = facts._replace(collects=True)
        return super().adopt_settings(facts)

    def fit(self, past: Past) -> Past:
        if self._is_relstorage:         # it stores the data again
            past = without_pointers(past, past.tid)
        return super().fit(past)

    def _iterate(self, start: int) -> Iterator[Any]:
        """A ZEO server only logs the damage at which its iterator ends."""
        last = self.last_tid() if self.may_be_file else 0
        reached = start
        for transaction in super()._iterate(start):
            reached = u64(transaction.tid)
            yield transaction
        if reached < last and any(u64(later.tid) == last for later in super()._iterate(last)):
            raise DamagedSource('%s is damaged after transaction %#018x' % (self.name, reached))

    def close(self) -> None:
        with self._scratch:
            super().close()


def _resolve(uri: str, guard: Guard) -> Callable[[], Any]:
    """Return a function that opens the storage."""
    if uri.startswith('zconfig:'):
        factory = _configured(uri)
        _visit(factory, guard)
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
    parts = urlsplit(uri)
    path = parts.path if parts.netloc == 'localhost' else parts.netloc + parts.path
    config, _ = ZConfig.loadConfig(ZConfig.loadSchemaFile(io.StringIO(SCHEMA)), path)
    for factory in config.databases + config.storages:
        if not parts.fragment or parts.fragment.lower() == factory.name:
            return factory.config.storage if factory in config.databases else factory
    raise MigrationError('the file has no such storage or database')


def _visit(factory: Any, guard: Guard) -> None:
    """Show the guard a section, and then all sections inside it."""
    section = getattr(factory, 'config', factory)
    if isinstance(section, list):
        for item in section:
            _visit(item, guard)
    elif hasattr(section, 'getSectionType'):
        kind = section.getSectionType()
        guard.adjust(kind, vars(section), section.path if kind == 'filestorage' else None)
        for name in section.getSectionAttributes():
            _visit(getattr(section, name), guard)
