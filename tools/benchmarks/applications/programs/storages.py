"""Opens the storages of the measured side."""
from pathlib import Path
from typing import Any

import ZODB
from ZEO.ClientStorage import ClientStorage
from ZODB.MappingStorage import MappingStorage

import neo
from neo.client.Storage import Storage

from ..settings import Settings

CLUSTER = 'bench'


def open_storage(settings: Settings, address: str) -> Any:
    if settings.uses_zeo:
        host, _, port = address.rpartition(':')
        return ClientStorage((host, int(port)), server_sync=True)
    _verify_tree(settings)
    return Storage(address, CLUSTER, server_sync=True)


def storage_uri(settings: Settings, pool_size: int) -> str:
    """Return the first storage's URI.  It has no `server_sync`, which zodburi refuses for ZEO."""
    address = settings.addresses[0]
    if settings.uses_zeo:
        return 'zeo://%s?connection_pool_size=%d' % (address, pool_size)
    _verify_tree(settings)
    return 'neo://%s@%s?connection_pool_size=%d&server_sync=false' % (CLUSTER, address, pool_size)


def mount_sessions(db: ZODB.DB) -> None:
    """Add the database `sessions`, in memory.  It opens when a request first uses it."""
    ZODB.DB(MappingStorage('sessions'), database_name='sessions', databases=db.databases)


def _verify_tree(settings: Settings) -> None:
    """Refuse an installed NEO, which would silently be compared with itself."""
    imported = Path(neo.__file__).parents[1]
    if imported != Path(settings.tree):
        raise ImportError('neo was imported from %s, not from %s' % (imported, settings.tree))
