"""Noticing what a backup has lost, and replacing it (docs/design/backup-files.md, "Damage").

These are chores.
"""
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, suppress
from functools import partial
from threading import Event

from ZODB.POSException import POSKeyError

from ...bucket.s3 import is_unreachable
from ...bucket.tasks import Task
from ...client.exception import (BrokenData, BucketRefused, BucketUnavailable, MissingObject,
                                 NoObject, NoRevision)
from ...cluster.formatting import count
from ...cluster.table.blob_settings import location_of
from ...history.errors import reason
from ..source.downloads import TRIES, read_object
from ..source.pauses import Cancelled
from ..source.source import BackupClient, State
from ..store import flags
from ..store.contents import Additions
from ..store.directory import Directory
from ..store.errors import Damaged
from ..store.file_format import IndexedBlob, Name
from ..store.tasks import STEP, in_thread
from ..store.workers import Workers
from ..verifying.inventory import Inventory, Seen, file_of, list_contents, list_objects
from ..verifying.losses import NAMED
from ..verifying.referenced import MARK, buckets_of, pin_names

BATCH = 100                     # replacements that are made durable together
UNVERIFIED = 'cannot verify or replace blobs of the backup: '


def read_marked(directory: Directory) -> Generator[None]:
    """Read the files of transactions that `--check` has marked, and stop using the corrupt ones."""
    for name in filter(None, map(Name.parse, directory.contents.marked())):
        with suppress(Damaged):
            for _ in directory.frames(name) if name in directory.intact else ():
                yield
        if name not in directory.damaged:
            directory.contents.unmark(str(name))


class Repair:
    """One pass over the blobs of all files in use.  With `accepts`, it records the losses, which
    later passes then ignore.

    `is_complete` says that the latest point in time lacks no blob, as far as the pass has got.
    `problem` is for the operator.  `errors` has those of the buckets that have failed, by id."""

    _own: Inventory

    def __init__(self, directory: Directory, source: BackupClient, state: State,
                 notify: Callable[[str], None], accepts: bool) -> None:
        self._directory, self._contents, self._source = directory, directory.contents, source
        self._notify, self._accepts = notify, accepts
        self._in_use = {bucket.id: bucket for bucket in state.buckets}
        self._buckets = {**buckets_of(directory), **self._in_use}
        for bucket in state.forgotten:
            self._buckets.pop(bucket.id, None)
        self._dropped = {id: bucket for id, bucket in self._buckets.items()
                         if id not in self._in_use}
        # What is added from now on may not be in the listings.
        self._files = [file.name for branch in directory.branches for file in branch.files
                       if file.blobs]
        current = directory.current
        self._latest = {file.name: last for file, last in current.chain} if current else {}
        self._objects: dict[bytes, Inventory | None] = {}       # None: it cannot be listed
        self.referenced: set[bytes] = set()     # buckets, by the files that were read
        self._cancelled = Event()
        self._replaced = 0
        self.is_complete, self.problem = True, ''
        self.errors: dict[bytes, str] = {}

    def run(self) -> Iterator[None]:
        if not self._files:
            return
        contents = self._contents
        self._marked, self._accepted = set(contents.marked()), contents.lost.read()
        self._seen = Seen.read(contents)
        known = self._seen.files if (yield from self._is_unchanged()) else set()
        harmed = []
        for name in reversed(self._files):
            if str(name) not in known and not (yield from self._repair(name)):
                harmed.append(name)
        if self._replaced:
            self._notify('replaced missing or damaged blob files with data from the cluster: %d'
                         % self._replaced)
        yield from self._report_losses(harmed)
        buckets = {id: found.fingerprint if found else None for id, found in self._objects.items()
                   if known or id in self.referenced}
        seen = Seen(set(map(str, {*self._files} - {*harmed})), self._own.fingerprint, buckets)
        if seen != self._seen:
            seen.write(contents)
        yield from self._mark_dropped()

    # -- what is there ----------------------------------------------------------------------------
    def _is_unchanged(self) -> Generator[None, None, bool]:
        """Return whether everything still exists that the previous pass has listed."""
        self._own = yield from _listed(partial(
            list_contents, self._contents, self._marked, self._seen.contents))
        is_unchanged = self._own.has_earlier
        for id, earlier in self._seen.buckets.items():
            found = yield from self._list(id)
            is_unchanged &= found.has_earlier if found else not (earlier or id in self.errors)
        may_lack_pin = self._seen.buckets and not pin_names(self._directory)
        return is_unchanged and not may_lack_pin

    def _list(self, id: bytes) -> Generator[None, None, Inventory | None]:
        if id not in self._objects:
            self._objects[id] = None
            try:
                if id in self._buckets:
                    self._objects[id] = yield from _listed(partial(
                        list_objects, self._source.buckets.client_of(self._buckets[id]),
                        self._contents, self._marked, self._seen.buckets.get(id)))
            except (BucketRefused, BucketUnavailable) as error:
                self._give_up(id, error)
        return self._objects[id]

    def _give_up(self, id: bytes, error: Exception) -> None:
        """Ask this bucket no more.  One that the cluster has retired need not exist."""
        del self._buckets[id]
        is_outage = isinstance(error, BucketUnavailable) and not is_unreachable(error)
        if id in self._in_use or self._accepts and is_outage:
            self.errors[id] = reason(error)

    def _mark_dropped(self) -> Iterator[None]:
        """The cluster cannot forget a bucket that it no longer lists, so the backup does that."""
        for id, bucket in self._dropped.items():
            mark = MARK + id.hex()
            if self._accepts or flags.is_set(self._directory, mark):
                found = yield from self._list(id)
                if id in self.errors:
                    self.problem = UNVERIFIED + self.errors[id]
                    continue
                if found is None and not flags.is_set(self._directory, mark):
                    self._notify('the blobs that are only in %s count as lost, until a later backup'
                                 ' can read it' % location_of(bucket))
                flags.change(self._directory, mark, found is None)

    def _lacking(self, name: Name) -> Iterator[IndexedBlob | None]:
        """Yield the blobs that a file lacks, and None after each step."""
        try:
            for blob in self._directory.blobs(name):
                yield None
                if blob.lost or self._own.has(*file_of(self._contents, blob)):
                    continue
                if blob.included or not (yield from self._has_object(blob)):
                    yield blob
        except Damaged as error:
            self._directory.set_damaged(name, str(error))
            self._directory.refresh()   # the files that it has replaced may still exist

    def _has_object(self, blob: IndexedBlob) -> Generator[None, None, bool]:
        """The operator knows of the blobs in a bucket that is forgotten, or retired and gone."""
        assert blob.reference
        self.referenced.add(blob.reference.bucket)
        if found := (yield from self._list(blob.reference.bucket)):
            return found.has(blob.reference.key, blob.size)
        return blob.reference.bucket not in self.errors

    # -- replacements -----------------------------------------------------------------------------
    def _repair(self, name: Name) -> Generator[None, None, bool]:
        """Replace what a file lacks.  Return whether the listings had all its blobs."""
        batch, is_listed = [], not self._replaced
        for blob in self._lacking(name):
            yield
            if blob is None:
                continue
            content, is_listed = self._contents.name(blob.digest), False
            if content not in self._accepted:
                self.is_complete = False
                if blob.included or content in self._marked:
                    batch.append(blob)
            if len(batch) == BATCH:
                yield from in_thread(partial(self._replace, batch), self._cancelled.set)
                batch = []
        if batch:
            yield from in_thread(partial(self._replace, batch), self._cancelled.set)
        return is_listed and name in self._directory.intact

    def _replace(self, blobs: list[IndexedBlob]) -> None:
        workers = Workers(self._contents.medium.is_remote)
        with closing(Additions(self._contents, workers)) as additions, closing(workers):
            for blob in blobs:
                file = file_of(self._contents, blob)
                if self._own.has(*file):
                    continue
                if self._contents.is_intact(blob.digest, blob.size):    # it was replaced by hand
                    self._contents.unmark(self._contents.name(blob.digest))
                elif not any(self._fetch(additions, blob) for _ in range(TRIES)):
                    continue
                self._own.add(*file)
                self._replaced += 1
            additions.publish()

    def _fetch(self, additions: Additions, blob: IndexedBlob) -> bool:
        """Add the content, and return whether it is the right one.  A bucket may still have it
        after a pack has removed its record."""
        id = blob.reference.bucket if blob.reference else b''
        if blob.reference is None:
            pieces = self._source.read_blob(blob.oid, blob.tid)
        elif id in self._buckets:
            client = self._source.buckets.client_of(self._buckets[id])
            pieces = read_object(client, blob.reference, blob.size)
        else:
            return False
        content = additions.new()
        try:
            for data in pieces:
                if self._cancelled.is_set():
                    raise Cancelled
                content.add(data)
        except (BucketRefused, BucketUnavailable) as error:
            if not id:
                raise
            self._give_up(id, error)
        except (POSKeyError, NoObject, NoRevision, BrokenData, MissingObject):
            pass
        else:
            return content.end().result() == (blob.size, blob.digest)
        content.discard()
        return False

    # -- what stays lost --------------------------------------------------------------------------
    def _report_losses(self, files: list[Name]) -> Iterator[None]:
        """Look at these files again: any revision may have supplied the content of another."""
        accepted, lost, is_complete = set[str](), 0, True
        for name in files:
            for blob in self._lacking(name):
                yield
                if blob is None:
                    continue
                content = self._contents.name(blob.digest)
                error = self.errors.get(blob.reference.bucket) if blob.reference else None
                if content in self._accepted:
                    accepted.add(content)
                    continue
                if error:               # an outage is no loss
                    self.problem = UNVERIFIED + error
                else:
                    lost += 1
                    self._report_loss(blob, lost)
                if error or not self._accepts:
                    is_complete &= blob.tid > self._latest.get(name, 0)
        for content in self._accepted - accepted:       # it has returned, or expired
            self._contents.lost.remove(content)
        if lost and not self._accepts:
            self.problem = ('%s lost, and all else is backed up. Replace the files from another'
                            ' copy, or accept the loss: back up once with --lost-blobs'
                            % (count(lost, 'blob revision') + (' is' if lost == 1 else ' are')))
        self.is_complete = is_complete

    def _report_loss(self, blob: IndexedBlob, number: int) -> None:
        where, _ = file_of(self._contents, blob)
        if blob.reference and not blob.included:
            where = '%s in the bucket' % blob.reference.key
        if self._accepts:
            self._contents.lost.add(self._contents.name(blob.digest))
        if self._accepts or number <= NAMED:
            self._notify('blob %#x of transaction %#018x is lost: %s is missing or corrupt, and the'
                         ' cluster has no other copy' % (blob.oid, blob.tid, where))


def _listed(listing: Callable[[], Inventory]) -> Generator[None, None, Inventory]:
    task = Task(listing)                # nobody waits for it at the exit
    while not task.done.wait(STEP):
        yield
    return task.result()
