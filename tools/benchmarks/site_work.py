"""Client work for tools/bench: store a generated site, and load its pages.  See work.py."""
import gc
import io
import pickle
import time
from random import Random
from typing import Any

from persistent.mapping import PersistentMapping
from ZODB.Connection import TransactionMetaData
from ZODB.interfaces import IMVCCStorage
from ZODB.mvccadapter import MVCCAdapter
from ZODB.utils import p64, u64, z64

from .site import Site, text

TRANSACTION = 2000          # objects
EMPTY_SIZE, REFERENCE_SIZE = 60, 17     # bytes of a record without text, and of each reference
CONNECTING = 0.05           # seconds that a new client gets to connect in the background


class Reference(bytes):
    """An oid in a record."""


class Pickler(pickle.Pickler):

    def persistent_id(self, value: Any) -> Any:
        return (bytes(value), PersistentMapping) if type(value) is Reference else None


def record(references: list[bytes], data: str) -> bytes:
    file = io.BytesIO()
    pickler = Pickler(file, 3)
    pickler.dump(PersistentMapping)
    pickler.dump({'data': {data: [Reference(oid) for oid in references]}})
    return file.getvalue()


def snapshot(storage: Any) -> Any:
    """Return the view of a storage that a ZODB connection uses.  Unlike `ZODB.DB`, this does not
    load the root, which could trigger read-ahead before the clock starts."""
    instance = (storage if IMVCCStorage.providedBy(storage) else MVCCAdapter(storage)
                ).new_instance()
    instance.poll_invalidations()
    return instance


def make_site(work: Any) -> list[list[int]]:
    """Store the site, and return the oids that each page loads."""
    site, random = Site(), Random(1)
    work.open()
    storage = work.connection._storage
    oids = sorted([storage.new_oid() for _ in range(1 + max(made.oid for made in site.objects))])
    objects = sorted(site.objects, key=lambda made: made.oid)
    for start in range(0, len(objects), TRANSACTION):
        transaction = TransactionMetaData()
        storage.tpc_begin(transaction)
        for made in objects[start:start + TRANSACTION]:
            others = [oids[site.objects[i].oid] for i in made.references if i is not None]
            data = text(random, made.size - EMPTY_SIZE - REFERENCE_SIZE * len(others))
            storage.store(oids[made.oid], z64, record(others, data), '', transaction)
        storage.tpc_vote(transaction)
        storage.tpc_finish(transaction)
    return [[u64(oids[site.objects[number].oid]) for number in page] for page in site.pages]


def cold_page(work: Any, oids: list[int]) -> float:
    """Return the seconds that a new client takes for these loads."""
    storage = work.new_storage()
    instance, keys = snapshot(storage), [p64(oid) for oid in oids]
    gc.collect()
    time.sleep(CONNECTING)
    start = time.perf_counter()
    for oid in keys:
        instance.load(oid)
    seconds = time.perf_counter() - start
    instance.release()
    storage.close()
    return seconds


def read_site(work: Any, path: str, *numbers: str) -> list[float]:
    """Return the seconds of each of these pages."""
    pages = work.saved(path)
    return [cold_page(work, pages[int(number)]) for number in numbers]
