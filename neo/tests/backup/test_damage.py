"""Damage costs only what was damaged, for each kind of backup and each file and object.

`make test-long` tries twice as many cases."""
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from neo.bucket.prefix import BucketClient

from ..buckets import new_prefix
from ..daemons import Cluster
from ..servers.mariadb import in_memory
from .damage import Case, Restored, Revision, Subject
from .sites import STRIDE, Site
from .test_buckets import Store

# Each kind has a sample of its cases: the harm, the file's role, and where.
# The cluster has its blobs in a bucket if they are included or referenced.
SAMPLES = {
    'encrypted': ['truncate file 0 in backup'],
    'kept': [],
    'included': ['delete all in store', 'flip expired in backup', 'truncate shared in both',
                 'delete current in bucket'],
    'referenced': ['delete all in store', 'flip shared in bucket', 'delete expired in bucket',
                   'delete backup.pin in backup', 'delete reference-blobs in backup',
                   'truncate file 3 in backup', 'delete lock in backup'],
    'off-site-encrypted': ['flip file 1 in backup', 'flip current in backup',
                           'delete expired in backup'],
    'off-site-referenced': ['truncate current in bucket', 'delete file 1 in backup']}
KINDS = list(SAMPLES)
pytestmark = [pytest.mark.long, pytest.mark.sampled]


@pytest.fixture
def subject(kind: str) -> Iterator[Subject]:
    with ExitStack() as stack:
        cluster = stack.enter_context(Cluster(admin=True, mysql=()))
        cluster.wait_running()
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=in_memory()))
        site, store, own_bucket = Site(cluster, Path(directory)), None, None
        if 'included' in kind or 'referenced' in kind:
            stack.enter_context(store := Store(site))
            stack.callback(store.client.close)
        if 'off-site' in kind:
            own_bucket = stack.enter_context(closing(BucketClient(new_prefix())))
        yield Subject(kind, site, store, own_bucket)


def transactions_in(case: Case) -> range:
    """Return the tids that the damaged file has."""
    if not case.name.endswith('.neobackup'):
        return range(0)
    after, last = case.name.partition('.')[0].split('-')[2:]
    return range(int(after, 16) + 1, int(last, 16) + 1)


def assert_restored(subject: Subject, found: Restored, last: int, lost: set[Revision]) -> None:
    assert not found.status, found.said
    assert found.revisions == subject.expected(last, lost), found.said
    assert_named(found.said, lost)


def assert_named(said: str, lost: set[Revision]) -> None:
    for revision in lost:
        assert 'blob %#x of transaction %#018x' % revision in said, said


def a_restore_gives_all_that_is_left(subject: Subject, case: Case) -> None:
    lost, tids, found = subject.lost(case), transactions_in(case), subject.restore()
    if tids:
        assert found.status, found.said
        if tids.start > subject.packed[1]:
            point = '%#018x' % (tids.start - 1)
            assert point in found.said, found.said
            assert_restored(subject, subject.restore('--at', point), tids.start - 1, set())
    elif lost:
        assert found.status and '--lost-blobs' in found.said, found.said
        for _ in range(2):
            assert_restored(subject, subject.restore('--lost-blobs', resume=True), subject.last,
                            lost)
    else:
        assert_restored(subject, found, subject.last, lost)
        if case.name.endswith('.neobackup'):
            assert 'pack-gc' in found.said.partition(case.name)[2], found.said


def the_next_backup_repairs_or_fails(subject: Subject, case: Case) -> None:
    lost, tids = subject.lost(case), transactions_in(case)
    is_needed = bool(lost or tids or case.place == 'backup' and subject.content_of(case.name))
    if case.harm == 'flip':
        status, said = subject.check()
        assert status or not is_needed, said
    if not subject.store:
        lost &= {subject.packed}        # the cluster has the others
    reported = subject.reported()
    status, said = subject.back_up()
    if lost:
        assert status and subject.reported() == reported, said
        if case.place == 'store':
            return                      # that takes `neoctl blobs forget`
        assert_named(said, lost)
        assert_restored(subject, subject.restore('--lost-blobs'), subject.ahead, lost)
        assert subject.back_up()[0] and '--lost-blobs' in said, said
        status, said = subject.back_up('--lost-blobs')
    elif case.name.startswith('pins/backup') and case.harm == 'delete':
        assert status and 'pinned again' in said, said
        status, said = subject.back_up()
    assert not status and (tids or 'full backup' not in said), said

    status, said = subject.back_up()
    assert not status and len(said.splitlines()) == 1, said
    if not tids:                        # otherwise the old full backup stays damaged
        status, said = subject.check()
        assert not status, said
        assert_named(said, lost)
    if subject.store and 'included' in subject.kind and not lost:
        subject.harm(Case('store', 'all', 'delete'))
    found = subject.restore(*['--lost-blobs'] * bool(lost))
    if tids:
        found.revisions.setdefault(subject.packed, subject.committed[subject.packed])
    assert_restored(subject, found, subject.ahead, lost)


RULES: list[Callable[[Subject, Case], None]] = [a_restore_gives_all_that_is_left,
                                                the_next_backup_repairs_or_fails]


def try_cases(subject: Subject, cases: Iterable[Case]) -> None:
    failures, failed, cases = [], set(), list(cases)
    for case in cases:
        subject.harm(case)
        for rule in RULES:
            try:
                rule(subject, case)
            except AssertionError as error:
                failed.add(case)
                failures.append('%s: %s: %s' % (subject.title(case), rule.__name__, error))
        subject.reset()
    if failures:
        pytest.fail('%d of %d cases fail:\n%s' % (len(failed), len(cases), '\n'.join(failures)),
                    pytrace=False)


def is_covered_by_other_kinds(subject: Subject, case: Case) -> bool:
    """`referenced` has the same blobs, and `off-site-encrypted` the same files of transactions."""
    if subject.kind != 'off-site-referenced':
        return False
    return case.name.endswith('.neobackup') or subject.content_of(case.name) is not None


def covering(subject: Subject) -> list[Case]:
    """Return the sample, and one harm for each other file.  Similar files get different harms, and
    so does the same file in the next kind of backup.  With a STRIDE, the kinds take turns."""
    cases = list(subject.cases())
    by_file = defaultdict(list)
    for case in cases:
        if not is_covered_by_other_kinds(subject, case):
            by_file[case.place, subject.role(case)].append(case)
    titles = set(SAMPLES[subject.kind])
    assert titles <= set(map(subject.title, cases))
    for turn, file in enumerate(sorted(by_file), KINDS.index(subject.kind)):
        choices = list(map(subject.title, by_file[file]))
        if titles.isdisjoint(choices) and not turn % STRIDE:
            titles.add(choices[turn // STRIDE % len(choices)])
    return [case for case in cases if subject.title(case) in titles]


@pytest.mark.timeout(1200)
@pytest.mark.parametrize('kind', ['plain'])
def test_all_damage(subject: Subject) -> None:
    try_cases(subject, list(subject.cases())[::STRIDE])


@pytest.mark.release
@pytest.mark.timeout(600)
@pytest.mark.parametrize('kind', KINDS)
def test_each_file_is_damaged(subject: Subject) -> None:
    try_cases(subject, covering(subject))
