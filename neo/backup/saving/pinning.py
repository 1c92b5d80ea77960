"""A directory that only references blobs, and its pins
(docs/design/backup-files.md, "Blobs that are in a bucket")."""
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial

from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...bucket.tasks import Task
from ...client.blobs import record as blob_record
from ...client.exception import BucketRefused, BucketUnavailable
from ...cluster.table.blob_settings import location_of, url_of
from ...jobs.bucket_deletion import pins
from ...protocol.types import Bucket
from ..source.source import BackupClient, State
from ..store import flags
from ..store.directory import Directory
from ..store.entries import REFERENCED, Entry
from ..store.errors import BackupError, Damaged
from ..store.file_format import Name
from ..store.tasks import STEP
from ..verifying.referenced import PIN, buckets_of, pin_names, references

CHOICE = 'reference-blobs'      # an empty file: new files only reference the blobs in a bucket


class Pinning:
    """Keeps the pins of a directory that is locked for writing.  A copy of the directory has other
    pins, so that it does not confirm a round for the original.

    `was_unpinned` is set once a pin was found missing although files need it."""

    def __init__(self, directory: Directory, notify: Callable[[str], None]) -> None:
        self._directory, self._notify = directory, notify
        self._name, self._holder = directory.identity.pin, directory.identity.holder
        self._pinned: set[Bucket] = set()
        self._failures: dict[bytes, Exception] = {}     # why a previous bucket is not pinned
        self._notified: set[str] = set()
        self._needs: dict[Name, set[bytes]] = {}        # the buckets that each file refers to
        self.references = flags.is_set(self._directory, CHOICE)
        self._is_named = flags.is_set(self._directory, self._name + PIN)
        self._has_names = bool(pin_names(directory))    # its own, or those of an original
        self.was_unpinned = False
        self.is_needed = False          # references were seen, whatever has become of NAME.pin

    @property
    def name_in_use(self) -> str:
        """The name of this directory's pins, or '' if it needs none."""
        return self._name if self.references or self._is_named else ''

    def choose(self, references: bool) -> None:
        """Record whether this and later runs only reference."""
        if references != self.references:
            flags.change(self._directory, CHOICE, references)
            self.references = references
            self._notify('blobs in a bucket are %s from now on' % (
                'only referenced' if references else 'included'))

    # -- before references are read ---------------------------------------------------------------
    def pin(self, source: BackupClient, state: State) -> None:
        """Pin the buckets of the cluster, unless that was done.  A previous bucket that fails
        stops only a file that refers to it."""
        self._pinned -= set(state.forgotten)
        for bucket in state.buckets:
            if bucket not in self._pinned and bucket.id not in self._failures:
                try:
                    self._pin(source.buckets.client_of(bucket), list(self._directory.intact))
                except (BucketRefused, BucketUnavailable) as error:
                    if bucket.id == state.current_bucket:
                        raise
                    self._failures[bucket.id] = error

    def _pin(self, client: BucketClient, files: list[Name]) -> None:
        flags.change(self._directory, self._name + PIN, True)
        self._is_named = self._has_names = True
        if pins.read(client, self._name) is None:
            is_needed = True
            with suppress(Damaged):
                is_needed = client.bucket.id in self._referenced_buckets(files)
            pins.create(client, self._name, self._holder)
            if is_needed:
                self._report_new(client)
        self._pinned.add(client.bucket)
        self._failures.pop(client.bucket.id, None)

    def _report_new(self, client: BucketClient) -> None:
        url, path = url_of(client.bucket), self._directory.path
        others = [name for name in pin_names(self._directory)
                  if name != self._name and pins.read(client, name)]
        if others:
            self._notify('%s was moved or copied, and has the new pin %s in %s. If it was moved,'
                         ' run `neoctl retire %s --force`' % (path, self._name, url, others[0]))
        else:
            self.was_unpinned = True
            self._notify('the pin of %s in %s was removed, so blobs that it references may have'
                         ' been deleted. It is pinned again: run --check' % (path, url))

    def checked(self, entries: Iterable[Entry]) -> Iterator[Entry]:
        """Yield the entries, provided that their references are pinned."""
        pinned = {bucket.id for bucket in self._pinned.copy()}
        for entry in entries:
            if entry[0] == REFERENCED:
                id = blob_record.parse(entry[4]).reference.bucket
                if id not in pinned:    # a standby may receive the record first
                    raise self._failures.pop(id, None) or BucketUnavailable(
                        'the cluster does not know the location of bucket %s' % id.hex())
            yield entry

    def _referenced_buckets(self, files: list[Name]) -> set[bytes]:
        self._needs = {name: self._needs[name] if name in self._needs else {
            reference.bucket for reference in self._references([name])} for name in files}
        return set().union(*self._needs.values())

    def _references(self, files: list[Name]) -> Iterator[Reference]:
        return (blob.reference for blob in references(self._directory, files) if blob.reference)

    # -- the chore --------------------------------------------------------------------------------
    def maintain(self, source: BackupClient, state: State) -> Iterator[None]:
        """Confirm the rounds that are due, and remove the pins once nothing needs them.  No other
        chore may be running.  Raises an error of the bucket, or BackupError."""
        directory, current = self._directory, self._directory.current
        if current is not None and (self.references or self.is_needed or self._has_names):
            buckets = {**buckets_of(directory), **{bucket.id: bucket for bucket in state.buckets}}
            for bucket in state.forgotten:
                buckets.pop(bucket.id, None)
            is_whole = not (directory.damaged
                            or any(branch.problem for branch in directory.branches))
            task = Task(partial(        # nobody waits for it at the exit
                self._maintain, [source.buckets.client_of(bucket) for bucket in buckets.values()],
                state, list(directory.intact),
                min(current.last, state.last), is_whole))
            while not task.done.wait(STEP):
                yield
            task.result()

    def _maintain(self, clients: list[BucketClient], state: State, files: list[Name],
                  last: int, is_whole: bool) -> None:
        """Files that are added meanwhile follow `last`, and name nothing that is condemned."""
        in_use = {bucket.id for bucket in state.buckets}
        needed = {client.bucket.id for client in clients}
        if is_whole and not (self.references and needed == in_use):
            needed = self._referenced_buckets(files) | (in_use if self.references else set())
        failures, has_pins = [], bool(needed or self.references or not is_whole)
        for client in clients:
            try:
                if client.bucket.id in needed:
                    self._confirm(client, files, last, is_whole)
                elif client.bucket.id in in_use and not self._release(client, last):
                    has_pins = True
            except (BucketRefused, BucketUnavailable) as error:
                if client.bucket.id in in_use:
                    failures.append(error)      # the other buckets need not wait for this one
                else:
                    self._notify_once('%s is no longer used by the cluster, and is inaccessible.'
                                      ' Older points in time may lack their blobs: see --list'
                                      % location_of(client.bucket))
        if failures:
            raise failures[0]
        if not has_pins:
            self.is_needed = False
            for name in pin_names(self._directory):
                flags.change(self._directory, name + PIN, False)
            self._is_named = self._has_names = False
            self._notify('%s no longer references any blob: its pin was removed'
                         % self._directory.path)

    def _confirm(self, client: BucketClient, files: list[Name], last: int, is_whole: bool) -> None:
        self._pin(client, files)
        if round := pins.due(client, self._name, last):
            if not is_whole:
                raise BackupError('a file is damaged or missing, and may reference any blob')
            pins.confirm(client, self._name, self._holder, round, self._references(files))

    def _release(self, client: BucketClient, last: int) -> bool:
        """Remove a pin that no file needs, and return whether it is gone.  Without the right to
        delete, keep confirming that it needs nothing."""
        if pins.read(client, self._name) is None:
            return True
        with suppress(BucketRefused):
            pins.remove(client, self._name)
            return True
        if round := pins.due(client, self._name, last):
            pins.confirm(client, self._name, self._holder, round, ())
        if not any(self._needs.values()):       # the command ends all its pins
            self._notify_once('the backup may not delete its pin, which keeps no blob any more. To'
                              ' remove it, run `neoctl blobs unpin %s`' % self._name)
        return False

    def _notify_once(self, text: str) -> None:
        if text not in self._notified:
            self._notified.add(text)
            self._notify(text)
