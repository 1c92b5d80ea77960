"""Importing blobs: interrupts, refusals and wrappers."""
import os
import time
from contextlib import suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from zc.zlibstorage import ZlibStorage
from ZODB.utils import p64, u64

from ...client.blobs.imports import ForeignBlob
from ...client.exception import NEOStorageError
from ...client.importing.imports import Imports
from ..alarms import before_line
from ..daemons import Cluster
from .blob_calls import LARGE, commit, read
from .test_restoring import FIRST, restore


def batches(path: Path, *tids: int) -> list[Any]:
    """One for each of these, with the file as a blob."""
    blob = ForeignBlob(partial(open, path, 'rb'))
    return [[(tid, ' ', b'', b'', b'', [(1, b'pickle', None)], {1: blob})] for tid in tids]


def test_an_interrupted_import_stops_nobody(cluster: Cluster, tmp_path: Path) -> None:
    """At any line.  What has not been given of its blobs will never come."""
    def interrupt() -> None:
        raise KeyboardInterrupt
    (tmp_path / 'file').write_bytes(LARGE)
    storage, codes = cluster.client(), (Imports.run.__code__, Imports._write.__code__)
    for number in count(1):
        tid = FIRST + 10 * number
        with before_line(number, codes.__contains__, interrupt) as struck:
            with suppress(KeyboardInterrupt):
                list(storage.import_transactions(batches(tmp_path / 'file', tid, tid + 1)))
        restore(storage, tid + 5, b'data')
        assert storage.lastTransaction() == p64(tid + 5)
        if not struck:
            break
    assert read(storage, (p64(1), p64(tid + 1))) == LARGE


def test_an_import_that_is_refused_at_once(cluster: Cluster, tmp_path: Path) -> None:
    """It says why, and harms nobody else."""
    (tmp_path / 'file').write_bytes(LARGE)
    storage = cluster.client()
    session = storage._access.current()
    with pytest.raises(NEOStorageError, match='must have increasing tids'):
        list(storage.import_transactions(batches(tmp_path / 'file', 0)))
    assert storage._access.current() is session


def test_a_copy_through_a_wrapper(cluster: Cluster) -> None:
    """It has ZODB copy one file after another, and looks where they are best made."""
    with Cluster() as other:
        source, copy = other.client(), cluster.client()
        place = commit(source, blob=LARGE)['blob']
        ZlibStorage(copy).copyTransactionsFrom(source)
        assert read(copy, place) == LARGE and not os.listdir(copy.temporaryDirectory())


def test_a_blob_whose_earlier_revision_was_packed_away(cluster: Cluster, tmp_path: Path) -> None:
    (tmp_path / 'file').write_bytes(b'content')
    storage = cluster.client()
    list(storage.import_transactions(batches(tmp_path / 'file', FIRST, FIRST + 1)))
    storage.pack(time.time(), None, gc=False)
    tid = u64(storage.lastTransaction()) + 1
    [[(*metadata, _, blobs)]] = batches(tmp_path / 'file', tid)
    list(storage.import_transactions([[(*metadata, [(1, b'pickle', FIRST)], blobs)]]))
    assert read(storage, (p64(1), p64(tid))) == b'content'
