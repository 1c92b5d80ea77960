"""Small backups of every kind, the damage that they can suffer, and what is left after it.

This is the oracle of test_damage.py.  It knows what was committed, and compares bytes: it uses
none of the code that reads a backup.
"""
import hmac
import os
import re
import time
from collections.abc import Iterator
from contextlib import closing
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple, Protocol

from ZODB.FileStorage import FileStorage
from ZODB.utils import u64

from neo.bucket.prefix import BucketClient

from ..bucket_faults import error
from .sites import BLOB, Site, address, run
from .test_buckets import Store

KEY = b'k' * 32
HARMS = 'delete', 'truncate', 'flip'
Revision = tuple[int, int]      # oid and tid


class Files(Protocol):

    def read(self) -> dict[str, bytes]:
        """Return all files by name."""

    def write(self, name: str, data: bytes | None) -> None:
        """Change a file in place; None deletes it."""


class OnDisk(NamedTuple):
    root: Path

    def read(self) -> dict[str, bytes]:
        return {str(path.relative_to(self.root)): path.read_bytes()
                for path in sorted(self.root.rglob('*')) if path.is_file()}

    def write(self, name: str, data: bytes | None) -> None:
        if data is None:
            (self.root / name).unlink()
        else:
            (self.root / name).write_bytes(data)


class InBucket(NamedTuple):
    client: BucketClient

    def read(self) -> dict[str, bytes]:
        return {item.key: self.client.get(item.key) if item.size else b''
                for item in self.client.list()}

    def write(self, name: str, data: bytes | None) -> None:
        if data is None:
            self.client.delete([name])
        else:
            self.client.put(name, data)


def harmed(data: bytes, harm: str) -> bytes | None:
    """A bit flips just after the header of a file of transactions, where only --check looks."""
    if harm == 'flip':
        at = 90 if len(data) > 90 else len(data) // 2
        return data[:at] + bytes([(data or b'\0')[at] ^ 1]) + data[at + 1:]
    return data[:len(data) // 2] if harm == 'truncate' else None


class Case(NamedTuple):
    place: str                  # 'backup', 'bucket' (of the blobs), 'both', or 'store'
    name: str
    harm: str


class Restored(NamedTuple):
    status: int
    said: str
    revisions: dict[Revision, bytes | None]     # the data, or a blob's bytes; None: it has no file


class Subject:
    """A backup of the `kind`, and its cluster, which is one transaction ahead.  A pack has removed
    one blob of the backup from the cluster."""

    def __init__(self, kind: str, site: Site, store: Store | None,
                 own_bucket: BucketClient | None) -> None:
        self.kind, self.site, self.store = kind, site, store
        self.committed: dict[Revision, bytes] = {}
        self.blobs: set[Revision] = set()
        self.places: dict[str, Files] = {'backup': OnDisk(site.folder)}
        self.arguments: tuple[object, ...] = site.folder,
        if own_bucket:
            self.places['backup'] = InBucket(own_bucket)
            self.arguments = (own_bucket.url('').rstrip('/'), '--endpoint',
                              own_bucket.bucket.endpoint)
        if store:
            self.places['bucket'] = InBucket(store.client)
        if 'encrypted' in kind:
            (site.directory / 'key').write_bytes(KEY)
            self.arguments += '--encryption-key', site.directory / 'key'
        self._restores = 0
        self._live()
        self.intact = {place: files.read() for place, files in self.places.items()}

    def _live(self) -> None:
        site = self.site
        self._commit({0: b'root 1 2 3'}, {1: b'expired', 2: b'shared', 3: b'shared'})
        if 'kept' in self.kind:
            self._back_up()
            self._commit({}, {1: b'packed'})
            site.pack()
            self._back_up()
            site.expire(time.time() + 1)
            assert list(site.folder.glob('*.r*.neobackup'))
            del self.committed[min(self.blobs)]
            self.blobs.remove(min(self.blobs))
        else:
            self._back_up(*['--reference-blobs'] * ('referenced' in self.kind))
        self.packed = min(self.blobs)
        self._commit({}, {1: b'current'})
        self._back_up()
        site.pack()
        self.last = self._commit({4: b'last'}, {})
        self._back_up()
        assert not site.cluster.ctl('set', 'pack-gc', 'false')[1]
        self._back_up()                 # a file without transactions
        self.ahead = self._commit({5: b'ahead'}, {})

    def _commit(self, records: dict[int, bytes], blobs: dict[int, bytes]) -> int:
        tid = self.site.commit({**records}, blobs)
        self.committed.update({(oid, tid): data for oid, data in {**records, **blobs}.items()})
        self.blobs.update((oid, tid) for oid in blobs)
        return tid

    def _back_up(self, *options: object) -> None:
        status, said = self.back_up(*options)
        assert not status, said

    # -- damage -----------------------------------------------------------------------------------
    def cases(self) -> Iterator[Case]:
        """The lock comes last: a new one gives the backup another identity."""
        if self.store:
            yield Case('store', 'all', 'delete')
        for place, files in reversed(self.intact.items()):
            for name in sorted(files, key=lambda name: name == 'lock'):
                for harm in reversed(HARMS):
                    if harmed(files[name], harm) != files[name]:
                        yield Case(place, name, harm)
                        if self.store and place == 'backup' and self.content_of(name):
                            yield Case('both', name, harm)

    def content_of(self, name: str) -> bytes | None:
        """Return the blob that a file or an object should have."""
        secret = hmac.digest(b'NEO backup contents', KEY, 'sha256')
        for revision in self.blobs:
            digest = sha256(self.committed[revision]).digest()
            if digest.hex() in name or hmac.digest(secret, digest, 'sha256').hex() in name:
                return self.committed[revision]
        return None

    def title(self, case: Case) -> str:
        return '%s %s in %s' % (case.harm, self.role(case), case.place)

    def role(self, case: Case) -> str:
        """Return what the file is for, without the parts of its name that differ in each run."""
        if content := self.content_of(case.name):
            return content.decode()
        files = [name for name in self.intact['backup'] if name.endswith('.neobackup')]
        if case.name in files:
            return 'file %d' % files.index(case.name)
        return re.sub('[-0-9a-f]{8,}', '', case.name)

    def _targets(self, case: Case) -> list[tuple[str, str]]:
        if case.place == 'store':
            return [('bucket', name) for name in self.intact['bucket']]
        if case.place == 'both':
            return self._copies(self.content_of(case.name))
        return [(case.place, case.name)]

    def _copies(self, content: bytes | None) -> list[tuple[str, str]]:
        return [(place, name) for place, files in self.intact.items() for name in files
                if self.content_of(name) == content]

    def harm(self, case: Case) -> None:
        if self.store and case.place == 'store':
            self.store.inject(error(404, 'NoSuchBucket'))
            return
        for place, name in self._targets(case):
            self.places[place].write(name, harmed(self.intact[place][name], case.harm))

    def lost(self, case: Case) -> set[Revision]:
        """Return the blobs of which neither the backup nor the bucket has a copy left."""
        return {revision for revision in self.blobs
                if {*self._copies(self.committed[revision])} <= {*self._targets(case)}}

    def reset(self) -> None:
        if self.store:
            self.store.heal()
        for place, files in self.places.items():
            found, wanted = files.read(), self.intact[place]
            for name in {*found, *wanted}:
                if found.get(name) != wanted.get(name):
                    files.write(name, wanted.get(name))

    # -- commands ---------------------------------------------------------------------------------
    def back_up(self, *options: object) -> tuple[int, str]:
        return run(*self.arguments, *address(self.site.cluster), '--background-share', 100,
                   *options)

    def check(self) -> tuple[int, str]:
        return run('--check', *self.arguments)

    def reported(self) -> object:
        return self.site.cluster.describe().backup.last

    def restore(self, *options: object, resume: bool = False) -> Restored:
        self._restores += not resume
        path = '%s/%d.fs' % (self.site.directory, self._restores)
        status, said = run('--restore', *self.arguments, '--to-filestorage', path,
                           '-b', path + '.blobs', *options)
        return Restored(status, said, {} if status else dict(_revisions(path)))

    def expected(self, last: int, lost: set[Revision]) -> dict[Revision, bytes | None]:
        return {revision: None if revision in lost else data
                for revision, data in self.committed.items() if revision[1] <= last}


def _revisions(path: str) -> Iterator[tuple[Revision, bytes | None]]:
    with closing(FileStorage(path, blob_dir=path + '.blobs', read_only=True)) as storage:
        for transaction in storage.iterator():
            for record in filter(lambda record: record.data, transaction):
                data = record.data
                if data == BLOB:
                    file = storage.fshelper.getBlobFilename(record.oid, record.tid)
                    data = Path(file).read_bytes() if os.path.exists(file) else None
                yield (u64(record.oid), u64(record.tid)), data
