"""One round of deletion in one prefix: the worker's part.  docs/design/buckets.md explains the
order of its steps, and neo/simulation/deletion_model.py checks it."""
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing, suppress
from hashlib import blake2b
from itertools import islice, takewhile
from typing import Protocol

from ...bucket.names import BLOBS, CONDEMNED, Reference, marker_key, reference_of
from ...bucket.prefix import BucketClient
from ...client.exception import BucketRefused, RequestRefused
from ...cluster.table.blob_settings import pin_of, rounds_of
from ...cluster.table.partition_table import PartitionTable
from ...protocol.packets import CommitRound, Sweep
from ...protocol.types import NOT_SWEPT, BlobSettings, Swept
from . import lists, ownership, pins
from .ledger import Ledger
from .lists import Entry, Head
from .ownership import Owner

BATCH = 1000                    # objects between two reports, or in one request to delete
TWIN = 'another copy of cluster %s, or the state from which it was reverted'


class Host(Protocol):
    """The cluster, as a worker sees it.  `table` has the generation of the round."""
    name: str
    id: bytes
    timeline: bytes
    table: PartitionTable

    def references(self) -> Iterable[Reference]:
        """Yield those of all revisions that were committed before the call."""

    def last_tid(self) -> int: ...

    def time(self) -> float:
        """Return the time of the job, plus the seconds since."""

    def commit(self, packet: CommitRound) -> None: ...

    def report(self, text: str) -> None: ...

    def for_each[T](self, function: Callable[[T], None], items: list[T]) -> None:
        """Call the function for all items, possibly in parallel."""


class Round:

    def __init__(self, host: Host, client: BucketClient, job: Sweep) -> None:
        self._host, self._client, self._job = host, client, job
        self._settings: BlobSettings = host.table.policies.blobs
        self._me = Owner(job.bucket, host.name, host.id, host.table.site.epoch)
        self._known = rounds_of(self._settings, job.bucket)
        self._previous = self._known[0] if self._known else 0
        # All attempts to follow one round share their markers, and only one of them is committed.
        self._marker = blake2b(b'%x' % (self._previous or job.key) + host.id,
                               digest_size=8).hexdigest()

    def run(self) -> Swept:
        """Raises NEOStorageError, or sqlite3.Error."""
        owner = ownership.establish(self._client, self._me, self._host.table)
        if owner.cluster_id != self._me.cluster_id:
            self._forget_foreign_prefix()
            return NOT_SWEPT._replace(owner='cluster %s (%s)' % (
                owner.cluster, owner.cluster_id[:8].hex()))
        self._pin_standbys()
        with closing(Ledger()) as self._ledger:
            return self._sweep()

    # -- the owner and the pins -------------------------------------------------------------------
    def _check_owner(self) -> None:
        owner = ownership.read(self._client)
        if owner is None or owner.cluster_id != self._me.cluster_id:
            raise RequestRefused('another cluster has taken the prefix over')

    def _is_held(self) -> bool:
        """Return whether this round must release nothing.  A lone copy may have silently lost a
        record that the absent one still has."""
        return bool(self._settings.suspended or self._host.table.has_lone_copy())

    def _forget_foreign_prefix(self) -> None:
        is_previous = self._settings.current != self._job.bucket
        may_forget = is_previous and not self._standbys() and not self._is_held()
        if may_forget and not any(self._referenced_keys()):
            self._host.commit(CommitRound(self._job.key, False, True))
            pins.remove(self._client, pin_of(self._me.cluster_id))

    def _standbys(self) -> dict[bytes, str]:
        return {standby.cluster_id: standby.cluster for standby in self._settings.standbys
                if standby.cluster_id != self._me.cluster_id}

    def _pin_standbys(self) -> None:
        """Backups confirm what the standbys have, and compare their tid with the announcement.  So
        a confirmation waits until its round or a later one has been announced."""
        rounds = pins.rounds(self._client) if self._job.confirmed else []
        announced = {round.id for round in rounds}
        early = set(takewhile(lambda id: id not in announced, self._known))
        confirmed = {standby.cluster_id: standby.round for standby in self._job.confirmed
                     if standby.round not in early}
        for id, name in self._standbys().items():
            if id in confirmed:
                pins.confirm(self._client, pin_of(id), 'cluster ' + name, confirmed[id], ())
            else:
                ownership.pin(self._client, name, id)

    def _read_previous_round(self) -> tuple[Head | None, bool]:
        """Return the list that this round continues, and whether the cluster has a twin: a copy of
        its disks, or its own lost future, that has announced a round."""
        client, me = self._client, self._me
        head = lists.read_head(client, self._previous)
        if head is not None and head.cluster_id != me.cluster_id:
            head = None
        announced = pins.rounds(client)
        # They are listed before the commit, so none belongs to a later round.
        self._ledger.discard([round.key for round in announced])
        self._ledger.discard(listed.key for listed in client.list(lists.LISTS))
        unknown = self._unknown(announced)
        if head is not None and not unknown:
            self._ledger.set_previous(lists.read_entries(client, head))
        # A standby adopts the rounds of its upstream, and forgets its own.
        previous_timelines = {cut.former for cut in self._host.table.cuts}
        has_twin = any([round.timeline not in previous_timelines for round in unknown])
        if has_twin:
            pins.create(client, pin_of(me.cluster_id) + '-twin', TWIN % me.cluster)
        return head, has_twin

    def _unknown(self, announced: list[pins.Round]) -> list[pins.Round]:
        return [round for round in announced if round.cluster_id == self._me.cluster_id
                and round.id not in (self._job.key, *self._known)]

    def _consult_pins(self, head: Head, result: Swept) -> Swept:
        """Spare what any pin needs or has not confirmed.  A backup that begins meanwhile may copy
        from a standby that has just confirmed, so this ends with a listing that shows no new pin.
        """
        seen = {pin_of(self._me.cluster_id)}
        while names := sorted(set(pins.names(self._client)) - seen):
            seen.update(names)
            for pin in filter(None, (pins.read(self._client, name) for name in names)):
                confirmed = head.number_of(pin.round)
                self._ledger.spare(confirmed, pin.needs)
                oldest = self._ledger.oldest_after(confirmed)
                blocked = -1 if oldest is None else head.age - oldest - self._settings.grace
                if blocked >= result.blocked:
                    result = result._replace(pin=pin.name, holder=pin.holder, blocked=int(blocked))
        return result

    # -- the objects ------------------------------------------------------------------------------
    def _sweep(self) -> Swept:
        host, client, ledger, id = self._host, self._client, self._ledger, self._job.key
        previous, has_twin = self._read_previous_round()
        # A worker that may not delete must not commit: its markers and announcements would stay.
        client.delete([lists.key_of(id, lists.CLOCK)])
        is_suspended = has_twin or self._is_held()
        referenced = ledger.set_referenced(self._referenced_keys())
        tid = host.last_tid()
        result = self._compare(referenced)
        self._decide(not is_suspended)
        for batch in self._batches(ledger.unmarked(), 'objects marked'):
            host.for_each(lambda entry: client.put(marker_key(entry.key, entry.marker), b''), batch)

        times = lists.store_time(client, id), host.time()
        head = (previous or Head(host.id, 0, (), 0, *times)).next(id, *times)
        ledger.seal(head.number, head.age)
        ripe = 0 if is_suspended else ledger.ripen(head.age - self._settings.grace)
        if ripe:
            result = self._consult_pins(head, result)
        forgets = not (is_suspended or result.objects or referenced
                       or self._settings.current == self._job.bucket)
        if forgets:
            ledger.discard([lists.key_of(id, lists.CLOCK)])
        else:   # the list omits what this round deletes, so no other round can delete it too
            lists.write(client, head, ledger.entries(is_ripe=False))
        self._check_owner()
        host.commit(CommitRound(id, has_twin, forgets))
        if not forgets:
            client.put(pins.Round(id, tid, host.id, host.timeline).key, b'')
        if ripe and self._unknown(pins.rounds(client)):
            raise RequestRefused('another copy of this cluster has just committed a round')

        for batch in self._batches(ledger.entries(is_ripe=True), 'objects deleted'):
            self._delete(batch)
        for keys in self._batches(ledger.obsolete(), 'markers and lists removed'):
            client.delete(keys)
        if not is_suspended:
            with suppress(BucketRefused):       # a lifecycle rule can do this instead
                self._abort_uploads(head.store_time)
        left, left_bytes = ledger.total(is_ripe=False)
        deleted, deleted_bytes = ledger.total(is_ripe=True)
        return result._replace(
            objects=result.objects - deleted, bytes=result.bytes - deleted_bytes, condemned=left,
            condemned_bytes=left_bytes, deleted=deleted, deleted_bytes=deleted_bytes,
            pinned=ripe - deleted)

    def _referenced_keys(self) -> Iterator[str]:
        return (reference.key for reference in self._host.references()
                if reference.bucket == self._job.bucket)

    def _compare(self, referenced: int) -> Swept:
        """Note the markers and the unreferenced objects.  The listing may be in any order."""
        ledger, objects, size, found = self._ledger, 0, 0, 0
        for listed in self._counted(self._client.list(BLOBS), 'keys listed'):
            key, is_marker, _ = listed.key.partition(CONDEMNED)
            if reference_of(self._client.bucket, key) is None:
                continue                # NEO has not written it
            if not is_marker:
                objects, size = objects + 1, size + listed.size
            if is_marker or not ledger.is_referenced(key):
                ledger.add_listed(key, listed.key, listed.size)
            else:
                found += 1
        return NOT_SWEPT._replace(objects=objects, bytes=size, missing=max(0, referenced - found))

    def _decide(self, condemns: bool) -> None:
        """Decide on each marker and unreferenced object."""
        ledger = self._ledger
        for key, sizes in self._counted(ledger.listed(), 'objects examined'):
            reference = reference_of(self._client.bucket, key)
            assert reference is not None
            has_markers = sizes.keys() != {key}
            entry = None
            before = ledger.previous(key) if has_markers else None
            if key in sizes:
                if before is not None and marker_key(key, before.marker) in sizes:
                    entry = before
                    ledger.condemn(entry, sizes[key], lacks_marker=False)
                elif condemns and reference.generation != self._job.key:
                    entry = Entry(key, self._marker)
                    ledger.condemn(entry, sizes[key], lacks_marker=True)
            if has_markers:
                # Any other marker may stand for a DELETE that is still under way.
                own = {self._marker, before.marker} if before else {self._marker}
                unused = {marker_key(key, marker) for marker in own
                          if entry is None or marker != entry.marker}
                ledger.discard(sizes.keys() & unused)

    def _delete(self, entries: list[Entry]) -> None:
        """After a retry, the first DELETE may still arrive, and so may a PUT that brings the object
        back.  The markers then stay, so that no transaction relies on it."""
        client = self._client
        self._check_owner()
        retries = client.counters['retries']
        client.delete([entry.key for entry in entries])
        is_settled = client.counters['retries'] == retries
        if client.size(entries[0].key) is not None:
            raise RequestRefused('the store has acknowledged the deletion of %s, but still has it'
                                 % client.url(entries[0].key))
        if is_settled:
            client.delete([marker_key(entry.key, entry.marker) for entry in entries])

    def _abort_uploads(self, now: float) -> None:
        """Abort the multipart uploads of this cluster's ended transactions.  If one belongs to
        another site or a later round instead, its transaction fails, and can be retried."""
        for batch in self._batches(self._client.unfinished(BLOBS), 'unfinished uploads found'):
            for upload in batch:
                reference = reference_of(self._client.bucket, upload.key)
                if reference and reference.generation != self._job.key and (
                        upload.began is None or now - upload.began > self._settings.grace):
                    self._client.abort(upload)

    def _counted[T](self, items: Iterable[T], what: str) -> Iterator[T]:
        return (item for batch in self._batches(items, what) for item in batch)

    def _batches[T](self, items: Iterable[T], what: str) -> Iterator[list[T]]:
        items, count = iter(items), 0
        while batch := [*islice(items, BATCH)]:
            yield batch
            count += len(batch)
            self._host.report('%d %s' % (count, what))
