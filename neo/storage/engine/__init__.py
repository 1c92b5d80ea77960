"""The database of a storage: interface.py is the contract, the others keep it."""
from importlib import import_module
from types import ModuleType
from typing import Any

from .interface import Engine, EngineError
from .snapshot_reads import SnapshotReads

ADAPTERS = 'SQLite', 'MySQL'


def adapter_of(adapter: str | None, database: str) -> str:
    """The adapter to use; it follows from the string where none is named."""
    if adapter is None:
        local = database.startswith(('file:', '/', './', '../'))
        return 'MySQL' if '@' in database and not local else 'SQLite'
    if adapter not in ADAPTERS:
        raise EngineError('unknown adapter %r; choose from %s' % (adapter, ', '.join(ADAPTERS)))
    return adapter


def _module(adapter: str | None, database: str) -> ModuleType:
    # Not before it is known that it is needed: each adapter has its own requirements.
    name = adapter_of(adapter, database).lower()
    return import_module('.%s.%s' % (name, name), __name__)


def open_engine(adapter: str | None, database: str, engine: str | None = None,
                wait: float = 0, shared: bool = False) -> Engine:
    """The Engine of `--adapter`, `--database` and `--engine`, whose server may come within `wait`
    seconds; raises EngineError.  `shared`: readers are going to open it too."""
    return _module(adapter, database).open_engine(database, engine, wait, shared)


def open_snapshot_reads(source: Any) -> SnapshotReads:
    """Open what `Engine.snapshot_source` has returned, in any process of this user and machine,
    while that engine is open; raises EngineError."""
    adapter, *arguments = source
    name = adapter_of(adapter, '').lower()
    return import_module('.%s.%s_snapshots' % (name, name), __name__).open_reads(*arguments)


def check(adapter: str | None, database: str, engine: str | None = None,
          wait: float = 0) -> str | None:
    """EngineError if it can be seen that it can't be opened; nothing is changed, and it may be in
    use.  Returns the name of the cluster whose database it is, None if that can't be seen."""
    return _module(adapter, database).check(database, engine, wait)


def check_complete(adapter: str | None, database: str) -> None:
    """Raise EngineError if the files of an SQLite database do not belong together, or if a
    half-loaded MariaDB table cannot be finished."""
    _module(adapter, database).check_complete(database)


def public(adapter: str | None, database: str) -> tuple[str, str | None]:
    """`(what to call it in messages, a password in it that nobody should see)`."""
    return _module(adapter, database).public(database)


def reset(adapter: str | None, database: str, dry_run: bool = False) -> bool:
    """Delete the database, if it is one of ours and nobody uses it; else raises EngineError.
    Return whether any of it existed.  A `dry_run` may not notice that it is in use."""
    return _module(adapter, database).reset(database, dry_run)
