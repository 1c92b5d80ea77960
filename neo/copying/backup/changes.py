"""Which objects the stored entries of a transaction change.  Garbage counts as deleted only once
its pack has finished: until then, the pack may find that it is referenced again."""
from collections.abc import Iterable, Iterator

from ...backup.store.entries import CHUNK, STORED, Entry, by_transaction, past_with
from ...history.records import Past
from ...protocol.types import CHUNKS, Encoding


def changes_in(entries: Iterable[Entry], collected: int) -> Iterator[tuple[Past, list[int]]]:
    """Yield each transaction with its oids.  Packs have finished up to the tid `collected`."""
    for metadata, own in by_transaction(entries):
        oids = []
        for entry in own:
            if entry[0] != CHUNK and entry[1] < CHUNKS:
                is_garbage = entry[0] == STORED and entry[2] == Encoding.COLLECTED
                if metadata.tid <= collected or not is_garbage:
                    oids.append(entry[1])
        yield past_with(metadata), oids


def no_bytes(entry: Entry) -> Iterable[bytes]:
    """Read a blob as an empty placeholder."""
    return ()
