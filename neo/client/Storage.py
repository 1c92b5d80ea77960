"""The ZODB storage that applications use (docs/design/client.md, "Procedures")."""
import atexit
import logging
import os
import random
import socket
import weakref
from collections.abc import Callable, Iterable, Iterator, Sequence
from configparser import ConfigParser
from contextlib import ExitStack, suppress
from functools import partial
from itertools import count
from typing import Any, BinaryIO

from persistent.TimeStamp import TimeStamp
from ZODB import interfaces
from ZODB.POSException import ReadOnlyError
from ZODB.utils import p64, u64
from zope.interface import implementer

from ..cluster.nodes.roles import READER
from ..cluster.table.partition_table import PartitionTable, read_only_text
from ..cluster.table.sites import is_paused
from ..protocol import limits
from ..protocol.types import ClientKind
from ..runtime.system.forks import at_first_use, begin_anew, here
from .blobs.attachments import response_headers
from .blobs.detection import has_blob_class
from .blobs.directory import BlobDir
from .blobs.fshelper import BlobHelper
from .blobs.import_uploads import ImportUploads
from .blobs.moved import have_same_content
from .blobs.transfer import Blobs
from .btree_conflicts import Resolution
from .cache.cache_file import CacheFile
from .commit.commits import Callback, Commits
from .commit.undo import Undo, tid_of
from .commit.undo_log import undo_log
from .core.client import Client
from .core.primary_requests import ConnectionCheck, PromotionCheck
from .core.sites.choice import Sites, WhenWritable
from .core.sites.state import OTHER_SITE
from .encoding import compression
from .encoding.ids import oid_to_write, serial_to_write
from .exception import NEOStorageError
from .history import iteration
from .history.current import CurrentRecords
from .history.history import History
from .history.usage import Usage
from .importing import imports
from .importing.other_storages import past, transactions_of
from .internals import Internals
from .load.reads import Reads
from .packing.collector import Garbage
from .packing.mounts import Mounts
from .packing.pack import Packer
from .session.log import Log
from .session.retries import Retries, release_before_waiting
from .session.threads import ThreadAccess, ThreadLedger
from .site_options import listed_site, with_other
from .statistics import statistics
from .zodb_base import ZodbBase

Masters = str | Iterable[str]
Path = str | os.PathLike[str]

_storages = weakref.WeakValueDictionary[int, 'Storage']()       # by id
_numbers = count(1)


class NoDatabase:
    """In place of a database that nobody has opened: there are no caches to be told."""

    def invalidate(self, tid: bytes, oids: Iterable[bytes], version: str = '') -> None:
        pass

    def invalidateCache(self) -> None:
        pass


@implementer(interfaces.IStorage, interfaces.IMultiCommitStorage, interfaces.IStorageIteration,
             interfaces.IPrefetchStorage, interfaces.ReadVerifyingStorage,
             interfaces.IStorageUndoable, interfaces.IStorageCurrentRecordIteration,
             interfaces.IExternalGC, interfaces.IBlobStorageRestoreable)
class Storage(ZodbBase):
    """A ZODB storage backed by a NEO cluster.

    `master_nodes` is 'HOST:PORT' or a list of such addresses, and `name` is the cluster name.
    `cache_size` is in bytes.  `wait_timeout` is how many seconds an operation waits for an
    unreachable cluster; with `wait`, opening the storage waits too.  Unless `server_sync` is
    false, each transaction sees everything that any client committed before it began.  `compress`
    is a boolean, 'zlib', 'zlib=LEVEL', 'zstd' or 'zstd=LEVEL'.

    If a transaction with other participants, such as SQL or mail, fails after its vote,
    `tpc_finish` raises FailedAfterVote instead of a retryable error.  `retry_after_vote` overrides
    that choice for all transactions.

    Commits and reads that take at least `slow_after` seconds are logged (0: none).
    With `read_ahead`, loading an object also caches those that are likely to be needed next.

    After a ConflictError, the thread's next `begin()` reserves the objects of the lost attempts,
    for `retry_reservation` seconds at most (0: never).  Other commits to them wait meanwhile.

    Reads prefer a copy on this machine, then one whose storage has the nearest `topology`, such as
    'zone/machine'.

    If `pack_gc` is false, packs keep unreferenced objects, to which other databases may refer.  The
    cluster stores this setting, and applies it to every client's packs until an operator changes
    it.  If `pack_gc` is None, opening a lasting database in the same multi-database has that effect
    too, unless an operator has set `pack-gc true`.

    Blob files are cached in `blob_dir` (by default a temporary directory), which processes may
    share, up to about `blob_cache_size` bytes (None: no limit).  With `shared_blob_dir`, no file is
    ever removed.

    If `client` is a name, the cache is saved to a file in the directory `var`, and the next process
    with the same name starts with it.

    `ca`, `cert` and `key` enable TLS. They are the paths of the cluster's CA certificate, and of
    this application's certificate and private key.  `secret_file` holds the shared secret of a
    cluster without TLS.

    `other_name` and `other_masters` list a second site, which may have its own `other_ca`,
    `other_cert` and `other_key`, or `other_secret_file`.  The storage then uses whichever site
    accepts writes.  With `read_only_fallback`, it reads from a standby while none does; that is the
    default with one site, and with `read_only`.

    The storage is thread-safe, and can commit several transactions concurrently.  After a fork, the
    child opens its own connections, and refuses transactions that began before the fork.  If a
    thread is interrupted in the middle of an operation, the storage reconnects: open transactions
    fail, and can be retried."""

    # For NEO's own programs, like `internals`: how the client identifies itself to the primary.
    client_name = ''
    client_name_suffix = ''
    client_kind = ClientKind.APPLICATION

    def __init__(self, master_nodes: Masters, name: str, compress: bool | str = False,
                 cache_size: int = limits.CACHE_SIZE, read_only: bool = False,
                 logfile: Path | None = None, wait: bool = True,
                 wait_timeout: float = limits.WAIT_TIMEOUT, server_sync: bool = True,
                 blob_dir: Path | None = None, shared_blob_dir: bool = False,
                 blob_cache_size: int | None = None, pack_gc: bool | None = None,
                 read_ahead: bool = True, client: str | None = None, var: Path | None = None,
                 ca: Path | None = None, cert: Path | None = None, key: Path | None = None,
                 secret_file: Path | None = None, slow_after: float = limits.SLOW,
                 retry_after_vote: bool | None = None, topology: str | None = None,
                 other_name: str | None = None, other_masters: Masters | None = None,
                 other_ca: Path | None = None, other_cert: Path | None = None,
                 other_key: Path | None = None, other_secret_file: Path | None = None,
                 read_only_fallback: bool | None = None,
                 retry_reservation: float = limits.RETRY_RESERVATION) -> None:
        if not here[0]:
            begin_anew()
        listed = self._listed = with_other(
            listed_site(name, master_nodes, (ca, cert, key, secret_file)), other_name,
            other_masters, (other_ca, other_cert, other_key, other_secret_file))
        compressor = compression.compressor(compress)
        read_only, wait = _boolean('read_only', read_only), _boolean('wait', wait)
        fallback = read_only or len(listed) == 1 if read_only_fallback is None else _boolean(
            'read_only_fallback', read_only_fallback)
        chooses = len(listed) > 1 or not fallback
        server_sync = _boolean('server_sync', server_sync)
        shared_blob_dir = _boolean('shared_blob_dir', shared_blob_dir)
        pack_gc = None if pack_gc is None else _boolean('pack_gc', pack_gc)
        read_ahead = _boolean('read_ahead', read_ahead)
        if retry_after_vote is not None:
            retry_after_vote = _boolean('retry_after_vote', retry_after_vote)
        cache_size = _amount('cache_size', int, cache_size)
        wait_timeout = _amount('wait_timeout', float, wait_timeout)
        slow_after = _amount('slow_after', float, slow_after)
        retry_reservation = _amount('retry_reservation', float, retry_reservation)
        if topology and not (isinstance(topology, str) and len(topology) <= limits.MAX_MACHINE
                             and topology.isprintable()):
            raise ValueError('topology must be a label of at most %d printable characters, not %r'
                             % (limits.MAX_MACHINE, topology))
        blob_cache_size = None if blob_cache_size is None or shared_blob_dir else _amount(
            'blob_cache_size', int, blob_cache_size)
        self._name = '+'.join(sorted([site.name for site in listed]))
        self._sort_key = self._name if len(listed) > 1 else ''      # the same at either site
        self._read_only = read_only
        self._server_sync = server_sync
        self._log = Log(logfile)
        folder = BlobDir(blob_dir, blob_cache_size, self._log, shared_blob_dir)
        self._access = ThreadAccess(lambda: Client(
            random.Random(), name, listed[0].masters, cache_size, wait_timeout,
            name=self.client_name or 'pid %d at %s%s' % (
                os.getpid(), socket.gethostname(), self.client_name_suffix),
            read_ahead=read_ahead, slow_after=slow_after,
            read_only=read_only, topology=topology or '', client_kind=self.client_kind,
            sites=Sites([site[:2] for site in listed], fallback) if chooses else None),
            self._log, *[site.protection for site in listed])
        self._ledger = ThreadLedger(self._access)
        self._reads = Reads(self._access, self._ledger)
        self._history = History(self._access, self._ledger, self._reads)
        self._current = CurrentRecords(self._history, self._reads)
        self._packing = Packer(self._access, self._history, self._log, folder.scratch)
        self._mounts = Mounts(self._access, is_enabled=pack_gc is None)
        self._commits = Commits(self, self._access, self._ledger, compressor, retry_after_vote)
        if not read_only:
            retries = Retries(self._access, self._commits.find, retry_reservation)
            self._access.connections.add_hooks = retries.watch
        self._blobs = Blobs(self._access, self._commits, self._reads, folder, self._log)
        self._imports = imports.Imports(self._access, self._ledger, compressor,
                                        partial(ImportUploads, self._blobs, verifies=True))
        self.internals = Internals(self._access, self._history, self._reads, self._commits,
                                   self._blobs, self._imports, self._packing, listed[0].protection)
        self.fshelper = BlobHelper(folder, self._blobs.place)
        self._cache_file = None if not (client and cache_size) else CacheFile(
            self._access, os.fspath(var or ''), client, self._name, self._log)
        self._number = next(_numbers)
        _storages[id(self)] = self
        try:
            if self._cache_file is not None:
                self._cache_file.begin_anew()
            if wait:
                self._warn_of_one_list(self._access.ready().core.table)
                if self._cache_file is not None:
                    self._cache_file.wait()
            if pack_gc is False:
                self._packing.keep_garbage(wait)
        except BaseException:
            self.close()
            raise

    def _warn_of_one_list(self, table: PartitionTable) -> None:
        """Warn if `master_nodes` may list two sites: the first one that answers is used forever."""
        site, *others = self._listed
        is_namesake = table.follows and table.upstream.cluster == site.name
        if is_namesake and len(site.masters) > 1 and not others and not self._read_only:
            self._log(logging.WARNING, 'connected to the standby of cluster %s, which is read-only.'
                                       ' %s' % (site.name, OTHER_SITE))

    # -- about the storage --------------------------------------------------------------------
    def close(self) -> None:
        """Close the connections; waiting threads get StorageClosed.  Restored transactions are
        committed first, and NEOStorageError is raised if that fails."""
        with ExitStack() as stack:      # the last one is the first
            stack.callback(self._log.close)
            stack.callback(self._blobs.folder.close)
            stack.callback(self._blobs.buckets.close)
            if self._cache_file is not None:
                stack.callback(self._cache_file.leave)
            stack.callback(self._access.close)
            stack.callback(self._reads.loader.end_trail, self._access.session)
            if self._cache_file is not None:
                stack.callback(self._cache_file.close)
            self._ledger.close()
            with suppress(NEOStorageError):     # a database may have joined in the last transaction
                self._mounts.check()

    def getName(self) -> str:
        """Return the cluster name, followed by the cluster id once that is known; or the names of
        both sites."""
        return self._sort_key or self._known_sort_key() or self._name

    def sortKey(self) -> str:
        """Return a key that identifies the cluster in every process; wait until it is known."""
        if not self._sort_key:
            self._access.ready()
            self._sort_key = self._known_sort_key()
        return self._sort_key

    def _known_sort_key(self) -> str:
        cluster_id = self._access.core.cluster_id
        if not cluster_id:
            return ''
        return '%s:%s' % (self._name, cluster_id.hex())

    def isReadOnly(self) -> bool:
        """Return whether the storage was opened read-only, its certificate or secret is read-only,
        or it reads from a standby or a fenced site.  With two sites, only a fallback counts."""
        core = self._access.core
        secured = self._listed[core.sites.position_of(None) if core.sites else 0].protection
        if self._read_only or secured is not None and secured.role == READER:
            return True
        if core.sites is not None:
            return core.sites.is_falling_back(core)
        table = core.table
        return table is not None and table.read_only and not is_paused(table)

    is_read_only = isReadOnly           # as in ZEO

    def is_connected(self, test: bool = False) -> bool:
        """Return whether the primary of a running cluster serves this client, as ZEO does for its
        server.  With `test`, the primary must answer a request.  That, or the first connection of
        a process, is awaited for 2 s at most."""
        try:
            return self.internals.run(ConnectionCheck, test)
        except NEOStorageError:         # closed, or refused by the cluster
            return False

    def ping(self) -> None:
        """Make a round trip to the primary, as in ZEO; raise ClusterUnavailable after
        `wait_timeout`."""
        self._access.run(lambda core: core.sync())

    def supportsUndo(self) -> bool:
        return True

    def __bool__(self) -> bool:
        return True                     # without asking for the length

    def __len__(self) -> int:
        """Return the number of objects; during an outage, the last known one."""
        return self._measure()[0]

    def getSize(self) -> int:
        """Return the size of the database in bytes, counting one copy; during an outage, the last
        known one."""
        return self._measure()[1]

    def _measure(self) -> Any:
        self._ledger.settle()
        return self._access.run(lambda core: core.estimate_size())

    def cache_statistics(self) -> dict[str, int]:
        """Return a dict of the cache's counters."""
        return self._access.call(lambda core: core.cache.statistics())

    def statistics(self) -> dict[str, Any]:
        """Return a dict of connection state and activity (docs/reference/metrics.md).
        Never blocks."""
        if not here[0]:
            begin_anew()
        return {**statistics(self._access.session), 'bucket': self._blobs.buckets.statistics()}

    def usage(self) -> Usage:
        """Return a Usage, with which `neoctl top` measures space by class."""
        return Usage(self._access, self._history)

    # A wrapper, which hears of transactions for its database, looks for that here if it has none.
    db = NoDatabase()

    def registerDB(self, wrapper: Any) -> None:
        super().registerDB(wrapper)
        self._access.delivery.db = wrapper
        self._access.connections.adapter = None
        self._mounts.forget_db()

    def _is_blob(self, data: bytes) -> bool:
        """… which a wrapper may have changed on their way."""
        return has_blob_class(self._crs_untransform_record_data(data))

    def sync(self, force: bool = True) -> None:
        """Process the invalidations of other clients' commits: with `server_sync` all of them,
        otherwise those that have already arrived, without a round trip."""
        if self._ledger.under_way:
            self._ledger.settle()
        access = self._access
        self._reads.loader.end_trail(access.ready())
        if self._server_sync and force:
            access.deliver_until(self.internals.sync())
        else:
            access.deliver_until(access.take_in())

    def lastTransaction(self) -> bytes:
        """Return the tid of the last committed transaction of which ZODB has been notified."""
        if self._ledger.under_way:
            self._ledger.settle()
        access = self._access
        if not here[0]:
            begin_anew()
        if access.connections.adapter is None:      # a connection is about to take its snapshot
            access.connections.watch(access.delivery.db)
        access.ready()
        self._mounts.check()
        if self._ledger.committed or self._ledger.lost:
            self._ledger.deliver()
        access.delivery.settled()
        return p64(access.core.last_tid)

    def pack(self, pack_time: float, referencesf: Callable[..., Iterable[bytes]] | None,
             gc: bool | None = True, dry_run: bool = False) -> Garbage | None:
        """Remove the revisions that were no longer current at `pack_time` (a Unix time), and with
        `gc` the unreferenced objects.  Return when all storages are done.  A failed pack never
        removes a referenced object, and a later pack removes the rest.

        With `gc`, return a Garbage: the number of objects, their bytes, and some of their oids.
        With `dry_run`, only compute that result.

        Raise RequestRefused if the pack would remove history that `keep-history` keeps."""
        release_before_waiting()
        self._ledger.settle()
        if not dry_run:
            self._check_writable()
            self._mounts.check()
            self._ledger.admit()        # a lost transaction may refer to what seems to be garbage
        guarded = self.client_kind == ClientKind.APPLICATION and not dry_run
        garbage = self._packing.run(pack_time, referencesf, gc is None or gc, dry_run, guarded)
        if not dry_run:
            self._blobs.folder.forget_known()
        return garbage

    def report_backup(self, tid: bytes, age: float = 0) -> None:
        """Report that a backup is complete up to `tid`, which was the last transaction `age`
        seconds ago.  `neoctl print summary` shows its age.  A read-only storage may call this
        too."""
        number = u64(tid)
        self._access.run(lambda core: core.report_backup(number, age))

    # -- reads ----------------------------------------------------------------------------
    def load(self, oid: bytes, version: str = '') -> tuple[bytes, bytes]:
        """Return `(data, tid)` of the current revision, or raise POSKeyError."""
        assert not version
        return self._reads.load(oid)

    def loadBefore(self, oid: bytes, tid: bytes) -> tuple[bytes, bytes, bytes | None] | None:
        """Return `(data, tid, next tid or None)` of the last revision before `tid`, or None if all
        revisions are later.  Raise POSKeyError if the object does not exist."""
        return self._reads.load_before(oid, tid)

    def loadSerial(self, oid: bytes, serial: bytes) -> bytes:
        """Return the data of exactly this revision, or raise POSKeyError."""
        return self._reads.load_serial(oid, serial)

    def getTid(self, oid: bytes) -> bytes:
        """Return the tid of the current revision, or raise POSKeyError."""
        return self._reads.load(oid)[1]

    def prefetch(self, oids: Iterable[bytes], tid: bytes) -> None:
        """Start loading these objects into the cache, as `loadBefore` would see them."""
        self._reads.prefetch(oids, tid)

    def history(self, oid: bytes, size: int = 1) -> list[dict[str, Any]]:
        """Return dicts for the last `size` revisions, newest first, or raise POSKeyError."""
        return self._history.of_object(oid, size)

    def iterator(self, start: bytes | None = None, stop: bytes | None = None) -> iteration.Iterator:
        """Iterate over the transactions committed so far, from `start` to `stop` inclusive."""
        return self._history.iterator(start, stop)

    def record_iternext(self,
                        next: bytes | None = None) -> tuple[bytes, bytes, bytes, bytes | None]:
        """Return `(oid, tid, data, next)` for the lowest oid that is at least `next`.  For the last
        object, the returned `next` is None.  Raise ValueError if there is no such object."""
        return self._current.record(next)

    def lastInvalidations(self, size: int) -> list[tuple[bytes, list[bytes]]]:
        """Return `[(tid, oids)]` for the last `size` transactions, oldest first."""
        return self._history.last_invalidations(size)

    # -- transactions -----------------------------------------------------------------------
    def new_oid(self) -> bytes:
        self._check_writable(waits=False)
        if self._ledger.under_way:
            self._ledger.settle()    # not one that was restored
        return p64(self._access.run(lambda core: core.new_oid()))

    def _check_writable(self, waits: bool = True) -> None:
        """Raise ReadOnlyError, or wait for a site that accepts writes.  A call within a commit
        never `waits`, because a switchover waits for that commit."""
        if self._read_only:
            raise ReadOnlyError()
        core = self._access.session.core
        table = core.table
        if core.sites is not None:
            if not core.may_write and (waits or core.sites.is_falling_back(core)):
                self.internals.run(WhenWritable)
        elif table is not None and table.follows:
            self.internals.run(PromotionCheck)
            table = self._history.table()
            if table.follows:
                raise ReadOnlyError('%s. %s' % (read_only_text(table), OTHER_SITE))

    def tpc_begin(self, transaction: object, tid: bytes | None = None, status: str = ' ') -> None:
        """Begin a two-phase commit; with `tid`, which must be above the last one, impose its
        tid."""
        self._check_writable()
        self._mounts.check()            # this commit may unlink what the other database refers to
        self._commits.begin(transaction, tid, status)

    def tpc_transaction(self) -> Any:
        """Return the open transaction that began most recently."""
        return self._commits.latest()

    def store(self, oid: bytes, serial: bytes | None, data: bytes, version: str,
              transaction: object) -> None:
        assert not version
        self._check_writable(waits=False)
        self._commits.store(transaction, oid, serial, data)

    def restore(self, oid: bytes, serial: bytes, data: bytes | None, version: str,
                prev_txn: bytes | None, transaction: object) -> None:
        """Store a revision without checking for conflicts.

        `serial` is the tid that was passed to `tpc_begin`.  `prev_txn` is a hint: if that revision
        has the same data and is newer than the last pack, a back-pointer to it is stored."""
        assert not version
        self._check_writable(waits=False)
        same = (prev_txn is not None and prev_txn < serial and data is not None
                and u64(prev_txn) > self._history.table().packed    # else it may be in a cache only
                and self._reads.has(oid, prev_txn, data))
        self._commits.restore(transaction, oid, serial, data, u64(prev_txn) if same else None)

    def deleteObject(self, oid: bytes, serial: bytes, transaction: object) -> None:
        """Store a deletion, checked like `store`; later loads raise POSKeyError."""
        self._check_writable(waits=False)
        serial_to_write(serial)         # unlike `store`, a deletion needs one
        self._commits.store(transaction, oid, serial, None)

    def checkCurrentSerialInTransaction(self, oid: bytes, serial: bytes,
                                        transaction: object) -> None:
        self._commits.commit_for(transaction).check(oid_to_write(oid), serial_to_write(serial))

    def tpc_vote(self, transaction: object) -> list[bytes]:
        """Return the oids of resolved conflicts, or raise ConflictError or ReadConflictError.
        After an error, the transaction can only be aborted."""
        return self._commits.vote(transaction)

    def tryToResolveConflict(self, oid: bytes, committedSerial: bytes, oldSerial: bytes,
                             newpickle: bytes, committedData: bytes = b'') -> bytes:
        """Return the merged record, or raise ConflictError."""
        resolution = Resolution(self.loadSerial, self._crs_transform_record_data,
                                self._crs_untransform_record_data)
        return resolution.resolve(oid, committedSerial, oldSerial, newpickle, committedData)

    def tpc_finish(self, transaction: object, f: Callback | None = None) -> bytes | None:
        """Commit, call `f(tid)` in tid order, and return the tid.

        Without `f`, a transaction that was begun with a tid and has only restored revisions is
        committed asynchronously, in a batch with those that follow, and None is returned.
        `lastTransaction`, `close` and all reads wait for it."""
        return self._commits.finish(transaction, f)

    def tpc_abort(self, transaction: object) -> None:
        """Abort the transaction, unless it is unknown or finished.  This never fails."""
        self._commits.abort(transaction)

    def undoLog(self, first: int = 0, last: int = -20,
                filter: Callable[[dict[str, Any]], object] | None = None) -> list[dict[str, Any]]:
        """Describe the undoable transactions from position `first` to `last`, or `-last` of them if
        `last` is negative.  The newest one has position 0."""
        return undo_log(self._history, first, last, filter)

    def undo(self, transaction_id: bytes, transaction: object) -> tuple[None, list[bytes]]:
        """Undo, as part of `transaction`, the transaction with this id from `undoLog`.  Return
        `(None, oids)`, or raise UndoError without having stored anything."""
        self._check_writable(waits=False)
        undo = Undo(self._commits.commit_for(transaction), tid_of(transaction_id), self._is_blob,
                    partial(have_same_content, self._reads))
        return None, [p64(record.oid) for record in undo.run()]

    # -- blobs --------------------------------------------------------------------------------
    def storeBlob(self, oid: bytes, oldserial: bytes | None, data: bytes, blobfilename: str,
                  version: str, transaction: object) -> None:
        """Like `store`, with a blob file, which the storage takes over."""
        assert not version
        self._check_writable(waits=False)
        wrap = self._blobs.upload(transaction, oid, blobfilename, oldserial)
        self._commits.store(transaction, oid, oldserial, data, wrap)

    def restoreBlob(self, oid: bytes, serial: bytes, data: bytes, blobfilename: str,
                    prev_txn: bytes | None, transaction: object) -> None:
        """Like `restore`, with a blob file, which the storage takes over."""
        self._check_writable(waits=False)
        wrap = self._blobs.upload(transaction, oid, blobfilename)
        self._commits.restore(transaction, oid, serial, data, wrap=wrap)

    def loadBlob(self, oid: bytes, serial: bytes) -> str:
        """Return the path of a file with this revision of a blob, or raise POSKeyError.  The file
        may be evicted once it has not been requested for some seconds."""
        return self._blobs.load(oid, serial)

    def openCommittedBlobFile(self, oid: bytes, serial: bytes, blob: Any = None) -> BinaryIO:
        """Open this revision of a blob for reading; as a BlobFile if `blob` is given."""
        return self._blobs.open(oid, serial, blob)

    def blob_url(self, oid: bytes, serial: bytes, *, expires: float = 300,
                 filename: str | None = None, content_type: str | None = None) -> str | None:
        """Return a signed GET URL for this revision of a blob, or None if it is not in a bucket.
        Raise POSKeyError if there is no such committed blob.  The store is not contacted.

        The URL is valid for `expires` seconds, but at most for `blob-grace` and for 7 days.  The
        response is an attachment, named by the last 255 characters of `filename`.  A missing or
        malformed `content_type` becomes application/octet-stream.  The content is not verified,
        and no storage wrapper decodes it."""
        expires = _amount('expires', float, expires)
        if expires < 1:
            raise ValueError('expires must be at least 1 second, not %r' % expires)
        return self._blobs.url(oid, serial, expires, response_headers(filename, content_type))

    def temporaryDirectory(self) -> str:
        """Return the best directory in which to create blob files that will be stored."""
        return self._blobs.folder.temporary()

    # -- imports ------------------------------------------------------------------------------
    def import_transactions(self, batches: Iterable[Sequence[tuple[Any, ...]]]) -> Iterator[int]:
        """Commit transactions from another database with their tids, which must increase.

        Each batch is a list of `(tid, status, user, description, extension, [(oid, data,
        data_tid)], {oid: ForeignBlob})`; ids are integers, the status is a str, and the rest is
        bytes.  `data` is None for a deletion; a memoryview, such as one of a mapped file, is not
        read all at once.  `data_tid` is None, or names an earlier revision of the object with the
        same data.

        Each batch is committed atomically.  Yield its last tid once it is durable; the next batch
        is already being sent by then."""
        self._check_writable()
        release_before_waiting()
        return self._imports.run(batches)

    def copyTransactionsFrom(self, other: Any, verbose: int = 0) -> None:
        """Copy all transactions of another storage, which must have an iterator.  They are
        committed in batches; with `verbose`, the time of each batch's last transaction is
        printed.  A cluster that was empty counts as incomplete until a call has succeeded."""
        self._check_writable()
        if not u64(self.lastTransaction()):
            self._ledger.committed = 0          # this copy continues none that was truncated
            self._imports.report_migration(finished=False)
        transactions = (past(other, transaction) for transaction in transactions_of(other))
        for tid in self.import_transactions(imports.batches(transactions)):
            if verbose:
                print(TimeStamp(p64(tid)), 'UTC')
        self._imports.report_migration(finished=True)


def _boolean(option: str, value: Any) -> bool:
    """Texts are read as in configuration files; what else is there is as true as Python says."""
    if not value or not isinstance(value, str):
        return bool(value)
    if value.lower() not in ConfigParser.BOOLEAN_STATES:
        raise ValueError('%s must be a boolean, not %r' % (option, value))
    return ConfigParser.BOOLEAN_STATES[value.lower()]


def _amount(option: str, kind: type, value: Any) -> Any:
    """… of bytes or seconds."""
    try:
        result = kind(value)
    except (TypeError, ValueError, OverflowError):
        result = -1
    if not result >= 0:
        raise ValueError('%s must be a number of %s, not %r' % (
            option, 'bytes' if kind is int else 'seconds', value))
    return result


def all_statistics() -> list[tuple[int, dict[str, Any]]]:
    """`[(number, statistics)]` of the storages that are open in this process.  Each keeps its
    number."""
    return [(storage._number, storage.statistics()) for storage in _all()
            if not storage._access.closed]


# -- forks, and the end of the process -------------------------------------------------------------
def _all() -> list[Storage]:
    found = [reference() for reference in _storages.valuerefs()]
    return [storage for storage in found if storage is not None]


def _before_fork() -> None:
    if not here[0]:
        return                          # they are those of the parent, and so are their threads
    for storage in _all():
        storage._access.before_fork()


def _after_fork_in_parent() -> None:
    for storage in _all():
        storage._access.after_fork_in_parent()


def _begin_anew() -> None:
    for storage in _all():
        if storage._access.inherited:
            storage._log.begin_anew()
            storage._ledger.forget()
            storage._packing.forget()
            storage._blobs.folder.begin_anew()
            storage._access.begin_anew()
            if storage._cache_file is not None:
                storage._cache_file.begin_anew()


@atexit.register
def _at_exit() -> None:
    """What was restored is committed, and the cache is saved, also if nobody has closed the
    storage, or another one fails."""
    if not here[0]:
        return                          # they are those of the parent
    with ExitStack() as stack:
        for storage in _all():
            if storage._ledger.under_way or storage._ledger.lost:
                stack.callback(storage.close)
            elif storage._cache_file is not None:
                stack.callback(storage._cache_file.close)


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent)
at_first_use(_begin_anew)
