"""The part of a scan that a search for unreferenced blob chunks needs."""
from collections.abc import Iterable

from ..cluster.placement import Placement
from ..protocol.types import CHUNKS, Encoding, StoredRecord
from .engine.interface import Engine

WANTED = Encoding.BLOB, Encoding.COLLECTED
ORDINARY = Encoding.PLAIN, Encoding.ZLIB, Encoding.ZSTD


def among(records: Iterable[StoredRecord]) -> list[StoredRecord]:
    """Return the blobs, the chunks and the deletions made by a pack."""
    return [record for record in records if record.encoding in WANTED or record.oid >= CHUNKS]


def objects(engine: Engine, start: int, before: int, placement: Placement,
            partitions: tuple[int, ...], max_rows: int,
            max_bytes: int) -> tuple[list[StoredRecord], int | None]:
    """Return what `among` keeps of `engine.objects`, without loading the other objects."""
    if start >= CHUNKS:
        return engine.objects(start, before, placement, partitions, max_rows, max_bytes)
    oids, following = engine.possible_blobs(start, placement, partitions, max_rows)
    found: list[StoredRecord] = []
    for oid, outline in zip(oids, engine.outlines([(oid, before) for oid in oids])):
        if outline is not None and outline.encoding not in ORDINARY:
            if max_bytes <= 0:
                return among(found), oid
            tid, _, *revision = engine.load(oid, before)
            found.append(StoredRecord(oid, tid, *revision))
            max_bytes -= len(found[-1].data or b'')
    return among(found), CHUNKS if following is None else following
