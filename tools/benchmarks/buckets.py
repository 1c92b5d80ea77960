"""Compares blobs in a bucket with plain boto3 on the same S3 server: `tools/bench --buckets`.

NEO's upload is a whole transaction, and its download is `loadBlob` in another client.  Both
libraries take turns, with new content each time.
"""
import json
import os
import resource
import time
from collections import defaultdict
from collections.abc import Callable
from contextlib import closing
from statistics import median
from typing import Any

from ZODB.Connection import TransactionMetaData
from ZODB.utils import z64

from .content.meter import bytes_written
from .peers import NEO, BenchError

from neo.client.Storage import Storage
from neo.protocol.packets import SetBlobStore
from neo.protocol.types import Bucket
from neo.tests.servers.seaweedfs import SeaweedFS, isolate_aws, program

SIZES = 1, 20, 1000             # MB
MB = 10 ** 6


def timed(function: Callable[..., object], *arguments: Any) -> float:
    began = time.perf_counter()
    function(*arguments)
    return time.perf_counter() - began


def make_file(path: str, megabytes: int) -> None:
    block = os.urandom(MB)
    with open(path, 'wb') as file:
        for _ in range(megabytes):
            file.write(block)


def written(peer: Any) -> int:
    """Return the bytes that the storages and their readers have written to files."""
    return sum(bytes_written(storage.pid) for storage in peer.cluster.storages)


def commit(storage: Any, oid: bytes, path: str) -> None:
    transaction = TransactionMetaData()
    storage.tpc_begin(transaction)
    storage.storeBlob(oid, z64, b'pickle', path, '', transaction)
    storage.tpc_vote(transaction)
    storage.tpc_finish(transaction)


def measure(peer: Any, s3: Any, writer: Any, reader: Any, megabytes: int,
            rounds: int) -> dict[str, float]:
    path, seconds = os.path.join(peer.dir, 'file'), defaultdict(list)
    before = written(peer)
    for _ in range(rounds):
        make_file(path, megabytes)
        seconds['upload, boto3'].append(timed(s3.upload_file, path, 'neo', 'plain'))
        os.unlink(path)
        seconds['download, boto3'].append(timed(s3.download_file, 'neo', 'plain', path))
        make_file(path, megabytes)
        oid = writer.new_oid()
        seconds['upload, NEO'].append(timed(commit, writer, oid, path))
        tid = writer.lastTransaction()
        os.unlink(writer.loadBlob(oid, tid))
        reader.sync()
        seconds['download, NEO'].append(timed(reader.loadBlob, oid, tid))
        os.unlink(reader.loadBlob(oid, tid))
    found = {'%s (ms)' % name: 1000 * median(times) for name, times in sorted(seconds.items())}
    for way in 'upload', 'download':
        found[way + ' (ratio)'] = found[way + ', NEO (ms)'] / found[way + ', boto3 (ms)']
    found['storage writes per blob (KB)'] = (written(peer) - before) / rounds / 1000
    found['peak memory of both clients (MB)'] = resource.getrusage(
        resource.RUSAGE_SELF).ru_maxrss / 1000
    return found


def buckets(options: Any) -> None:
    if program() is None:
        raise BenchError('--buckets needs SeaweedFS: run tools/install-s3-servers')
    isolate_aws(os.environ)
    with SeaweedFS() as server, NEO() as peer:
        peer.cluster.ask(SetBlobStore(
            Bucket(os.urandom(8), 'neo', 'bench', server.endpoint), 0, False))

        def client() -> Any:
            return closing(Storage(peer.address, 'bench', server_sync=True,
                                   blob_dir=os.path.join(peer.dir, 'blobs')))
        with client() as writer, client() as reader, closing(server.client()) as s3:
            measure(peer, s3, writer, reader, 1, 1)             # connections are opened
            found = {'%d MB' % size: measure(
                peer, s3, writer, reader, size,
                1 if options.quick else options.rounds or max(1, min(25, 300 // size)))
                for size in options.buckets or SIZES}
    if options.json:
        print(json.dumps(found, indent=2))
        return
    for name, figures in found.items():
        print('Blobs of %s:' % name)
        for title, value in figures.items():
            print('    %-32s %.2f' % (title, value))
