"""The disk space that data takes in a storage, from the Pricing that its engine reports.

A row does not span pages, so a page is closed once the next row does not fit.  The order of the
rows is unknown here.  The price assumes the worst one.
"""
from collections import Counter, deque

from ..client.importing.batcher import BATCH_RECORDS, BATCH_TRANSACTIONS, LARGE, WINDOW
from ..copying.backup.verification import ENTRY, STRETCH, Size, Stretch
from ..protocol.limits import BLOB_CHUNK, IMPORT_FACTOR, PENDING_IN_MEMORY, KiB, MiB
from ..protocol.types import Pricing

# For a storage that reports none.  No engine is more expensive.
DEFAULT = Pricing(page=17 * KiB, usable=15_200, header=64, index=128, inline=4 * KiB, local=4 * KiB,
                  overflow=16_300, stub=84, splits=False, in_file=0, block=1, fill=50,
                  working=64 * MiB, promise=8 * KiB + 256)
LARGE_HEADER = 16               # bytes of the row of a large value, beside that value
WAITING_ROW = 512               # bytes, beside its data, of a row of an open transaction
IN_MEMORY = PENDING_IN_MEMORY * IMPORT_FACTOR   # bytes of a batch, in a storage


def stored(size: Size, pricing: Pricing, largest_blob: int | None = None) -> int:
    """Return the bytes that the tables, indexes and files take, at most.  Blobs above
    `largest_blob` are elsewhere."""
    values = size.records + _chunks(size.blobs, largest_blob)
    records: Counter[int] = Counter()
    large: Counter[int] = Counter()
    padding = 0
    for length, count in values.items():
        if length <= pricing.inline:
            records[pricing.header + length] += count
            continue
        records[pricing.header] += count
        large[LARGE_HEADER + length] += count
        if length >= pricing.in_file:
            padding += -length % pricing.block * count
    metadata = Counter({pricing.header + length: count for length, count in size.metadata.items()})

    packed = _table(records, pricing)
    split = _bytes(records) * 100 // pricing.fill
    indexes = pricing.index * (values.total() + metadata.total())
    total = max(packed, split) + _table(large, pricing) + _table(metadata, pricing)
    return total + indexes + padding


def working(size: Size, pricing: Pricing, total: int) -> int:
    """Return the bytes that the log and the open transactions take while `total` is stored."""
    def waiting(length: int, rows: int) -> int:
        return length * 100 // pricing.fill + rows * WAITING_ROW

    # The rows of a transaction wait in a table of their own until it is complete.  Two may be open.
    largest = waiting(size.most_bytes, size.most_records)
    pending = min(2 * largest, waiting(_bytes(size.records), size.records.total()))
    # A little data is at once in the log, and promised both for the log and for the file.
    log = min(pricing.working, 3 * total)
    return log + pending + pricing.promise * _rows_in_flight(size)


def _rows_in_flight(size: Size) -> int:
    """Return how many rows a restore may send at once: most where the history has short ones."""
    # Either of two batches may end with the largest transaction.  A storage writes what exceeds
    # IN_MEMORY, which ends the promise for those rows.
    batch = min(LARGE + size.most_bytes + ENTRY * size.most_records, IN_MEMORY + STRETCH)
    window: deque[Stretch] = deque()
    most = rows = length = 0
    for stretch in size.stretches:
        window.append(stretch)
        rows += stretch.rows
        length += stretch.length
        while length - window[0].length >= 2 * batch:
            oldest = window.popleft()
            rows -= oldest.rows
            length -= oldest.length
        most = max(most, rows)
    return min(most, WINDOW * (BATCH_RECORDS + BATCH_TRANSACTIONS) + 2 * size.most_records)


def _chunks(blobs: Counter[int], largest: int | None) -> Counter[int]:
    chunks: Counter[int] = Counter()
    for length, count in blobs.items():
        if largest is None or length <= largest:
            whole, rest = divmod(length, BLOB_CHUNK)
            chunks[BLOB_CHUNK] += whole * count
            if rest:
                chunks[rest] += count
    return chunks


def _bytes(rows: Counter[int]) -> int:
    return sum(length * count for length, count in rows.items())


def _table(rows: Counter[int], pricing: Pricing) -> int:
    """Return the bytes of a table to which these rows are appended."""
    local: Counter[int] = Counter()
    overflow = 0
    for length, count in rows.items():
        kept = length
        if length > pricing.local:
            kept = pricing.stub
            remainder = pricing.stub + (length - pricing.stub) % pricing.overflow
            if pricing.splits and remainder <= pricing.local:
                kept = remainder
            overflow += -(-(length - kept) // pricing.overflow) * count
        local[kept] += count
    return (_pages(local, pricing.usable) + overflow) * pricing.page


def _pages(rows: Counter[int], page: int) -> int:
    """Return how many pages these rows fill in the worst order.  Each length divides them into
    short and long ones, which gives two upper bounds."""
    total = _bytes(rows)
    best = short = rows.total()
    long = long_bytes = 0
    for length in sorted(rows, reverse=True):
        # A page wastes less than the row that closes it: `length`, plus the excess of a long row.
        excess = long_bytes - long * length
        by_bytes = (total + excess) // (page - length) + 1
        # A page is full of short rows, unless it has a long row or is followed by one.
        by_count = short // (page // length) + 2 * long + 1
        best = min(best, by_bytes, by_count)
        short -= rows[length]
        long += rows[length]
        long_bytes += rows[length] * length
    return best
