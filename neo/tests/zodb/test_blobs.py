"""ZODB's suites for storages of blobs, and for those whose garbage others collect."""
import unittest
from functools import partial

import pytest
from ZODB.tests.PackableStorage import IExternalGC_suite
from ZODB.tests.testblob import storage_reusable_suite

from ..buckets import use_bucket
from ..daemons import Cluster
from ..needs import CLUSTER, need
from ..rights import as_everybody

REPLICA = pytest.param((2, 1), id='two with a replica')
BUCKET = pytest.param(None, id='in a bucket', marks=pytest.mark.long)
REPLACED = (
    (r"(new_oid, '\0'*8", r"(new_oid, b'\0'*8"),        # a serial is bytes
    ("os.path.join(blob_dir, 'tmp')", 'blob_storage.temporaryDirectory()'),     # one per process
    ('blob_storage.pack(', '_ = blob_storage.pack('))    # ours says what has gone
_clusters = []                          # of the test that runs
_kind = []


def new_storage(name, blob_dir):
    """What the suites make their storages with; each is another database."""
    _clusters.append(Cluster(*_kind[0] or ()))
    if _kind[0] is None:
        use_bucket(_clusters[-1])
    return _clusters[-1].client(blob_dir=blob_dir)


def without_gc():
    """For those who delete garbage themselves."""
    storage = new_storage('gc', 'blobs')
    storage.pack = partial(storage.pack, gc=False)
    return storage


def cases(suite):
    for case in suite:
        if isinstance(case, unittest.TestSuite):
            yield from cases(case)
        else:
            yield pytest.param(case, id=case.id().rpartition('/')[2].removeprefix(
                'ZODB.tests.testblob.'))


@pytest.fixture(params=[REPLICA, BUCKET])
def kind(request):
    need(CLUSTER)           # inside the suite, a deselection would count as an error
    _kind[:] = [request.param]
    yield
    while _clusters:
        _clusters.pop().close()


SUITES = (storage_reusable_suite('NEO', new_storage, test_blob_storage_recovery=True),
          IExternalGC_suite(without_gc))


@pytest.mark.parametrize('case', list(cases(SUITES)))
def test_suite(kind, case):
    for example in getattr(case, '_dt_test', case).__dict__.get('examples', ()):
        for theirs, ours in REPLACED:
            example.source = example.source.replace(theirs, ours)
    result = unittest.TestResult()
    with as_everybody():
        case.run(result)
    problems = [text for _, text in result.failures + result.errors + result.skipped]
    assert result.testsRun == 1 and not problems, '\n'.join(problems)
