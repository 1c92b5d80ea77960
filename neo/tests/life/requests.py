"""What an application does: requests that read and change folders, documents and blobs.

The root has folders, a folder has documents, a document may have a blob.  Each object is stored
under its unique name, so a reference to the wrong object shows.  client.py adds a graph.
"""
from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, Any

import transaction
from persistent import Persistent
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.utils import p64, u64

from ...protocol.limits import BLOB_CHUNK
from .model import Objects, Ref, Value, Violation, references

if TYPE_CHECKING:
    from .sites import Site

FOLDERS = 'news', 'events', 'archive'


def value_of(item: Any) -> Value:
    if isinstance(item, Blob):
        with item.open() as file:
            return bytes(file.read())
    return {key: Ref(u64(it._p_oid)) if isinstance(it, Persistent) else it
            for key, it in item.items()}


class Request:
    """One attempt.  `seen` is what it has read, `written` what it has changed."""

    def __init__(self, site: 'Site', name: str, rnd: Random, db: Any = None) -> None:
        self.site, self.name, self.rnd = site, name, rnd
        self.manager = transaction.TransactionManager()
        self.connection = (db or site.db).open(self.manager)
        self._connections = [self.connection]
        self.manager.begin().note(name)
        self.snapshot = None if site.upstream else site.head
        self.seen: Objects = {}
        self.written: Objects = {}
        self.created: set[int] = set()
        self.mounted: tuple[int, ...] = ()
        self.chosen: Any = None         # a document that it will link to
        self.outlived = False           # a pack may have removed its snapshot
        self.tid = 0
        self._changed: Any = None

    def close(self) -> None:
        self.manager.abort()
        for connection in self._connections:
            connection.close()

    # -- reading ------------------------------------------------------------------------------
    def get(self, oid: int) -> Any:
        item = self.connection.get(p64(oid))
        if oid not in self.written:
            self.seen[oid] = value_of(item)
        return item

    def children(self, item: Any) -> list[Any]:
        return [self.get(oid) for _, oid in sorted(references(value_of(item)).items())]

    def folders(self) -> list[Any]:
        children = sorted(references(value_of(self.get(0))).items())
        return [self.get(oid) for name, oid in children if name in FOLDERS]

    def pick(self) -> tuple[Any, Any]:
        """Return a folder and one of its documents; (None, None) if all are empty."""
        found = [(folder, oid) for folder in self.folders()
                 for _, oid in sorted(references(value_of(folder)).items())]
        if not found:
            return None, None
        # The newest ones are those that a truncation removes.
        folder, oid = max(found, key=lambda it: it[1]) if self.rnd.random() < .5 else (
            self.rnd.choice(found))
        return folder, self.get(oid)

    def read_all(self) -> None:
        for folder in self.folders():
            for document in self.children(folder):
                self.children(document)

    # -- writing ------------------------------------------------------------------------------
    def wrote(self, item: Any) -> None:
        self.written[u64(item._p_oid)] = value_of(item)
        self._changed = item

    def new(self, item: Any) -> Any:
        self.connection.add(item)
        oid = u64(item._p_oid)
        if oid in self.site.oids:
            raise Violation('oid reused', '%s hands out %#x again' % (self.site, oid))
        self.site.oids.add(oid)
        self.created.add(oid)
        self.wrote(item)
        return item

    def put(self, container: Any, key: str, item: Any) -> None:
        container[key] = item
        self.wrote(container)

    def create_folders(self) -> None:
        for name in FOLDERS:
            self.put(self.get(0), name, self.new(PersistentMapping(name=name)))

    def _contents(self, name: str) -> bytes:
        return name.encode() + b' ' + self.rnd.randbytes(self.rnd.choice([0, 9, 9, BLOB_CHUNK]))

    def add(self, folder: Any = None, text: str = '', blob: bool = False) -> None:
        folder = self.rnd.choice(self.folders()) if folder is None else folder
        self.put(folder, 'editor', self.name)
        document = self.new(PersistentMapping(name=self.name, text=text))
        if blob:
            name = self.name + '.blob'
            self.put(document, name, self.new(Blob(self._contents(name))))
        self.put(folder, self.name, document)

    def upload(self) -> None:
        """Replace the contents of a blob, or add a document that has one."""
        _, document = self.pick()
        blobs = [] if document is None else self.children(document)
        if not blobs:
            return self.add(blob=True)
        with blobs[0].open('w') as file:
            file.write(self._contents(document['name'] + '.blob'))
        self.wrote(blobs[0])
        self.put(document, 'text', self.name)

    def edit(self) -> None:
        _, document = self.pick()
        self.add() if document is None else self.put(document, 'text', self.name)

    def delete(self) -> None:
        folder, document = self.pick()
        if document is None:
            return self.add()
        del folder[document['name']]
        self.wrote(folder)

    def link(self) -> None:
        """Refer to the chosen document from another folder, without any load."""
        document = self.chosen
        if document is None:
            return self.add()
        folders = self.folders()
        folder = self.rnd.choice([it for it in folders if document['name'] not in it] or folders)
        self.put(folder, document['name'], document)

    def mount(self) -> None:
        """Add an object that only another database will refer to."""
        self.mounted = u64(self.new(PersistentMapping(name=self.name))._p_oid),

    # -- other resources in the same transaction ----------------------------------------------
    def count_in(self, catalog: 'Site') -> None:
        """Count this request in a second database."""
        self._connections.append(catalog.db.open(self.manager))
        root = self._connections[-1].root()
        root[self.name] = root.get(self.name, 0) + 1

    def join(self, key: str, **phases: Callable[[], object]) -> None:
        self.manager.get().join(Resource(key, phases))

    def commit(self) -> None:
        def note_tid() -> None:
            self.tid = u64(self._changed._p_serial)
        # Afterwards, the connection may already see a later transaction.
        self.join('~~', tpc_finish=note_tid)
        self.manager.commit()


class Resource:
    """A data manager that calls a function in some phases of the two-phase commit."""

    def __init__(self, key: str, phases: dict[str, Callable[[], object]]) -> None:
        self._key = key
        for name in 'abort', 'tpc_begin', 'commit', 'tpc_vote', 'tpc_finish', 'tpc_abort':
            setattr(self, name, lambda _, name=name: name in phases and phases[name]())

    def sortKey(self) -> str:
        return self._key
