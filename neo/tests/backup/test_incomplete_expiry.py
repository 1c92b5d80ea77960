"""Nothing expires while the cluster or its last backup has only a part of the data."""
import pytest

from neo.history.facts import ClusterFacts

from .sites import Site, address, succeeds

WAITS = 'nothing expires until the cluster has all of its data'


def test_an_expired_full_backup_stays_until_the_data_is_complete(single: Site) -> None:
    site = single
    expire = '--expire', site.folder, '--keep', '1h', '-y'
    site.commit({0: b'root'})
    site.back_up()
    oldest, = site.files()
    site.back_up('--full')

    ClusterFacts(site.storage).mark_restore(True)
    assert WAITS in succeeds(*expire, *address(site.cluster))
    site.commit({1: b'page'})
    site.back_up_with(lambda: False, keep=0)
    assert oldest.exists()
    assert WAITS in succeeds(*expire)

    ClusterFacts(site.storage).mark_restore(False)
    site.back_up_with(lambda: False, keep=0)
    assert not oldest.exists()


def test_nothing_expires_while_a_diverged_branch_is_undecided(single: Site) -> None:
    site = single
    site.commit({0: b'root'})
    site.back_up()
    oldest, = site.files()
    site.back_up('--full')
    site.truncate(0)
    site.commit({0: b'empty'})
    site.back_up_with(lambda: False, keep=0)
    assert oldest.exists()
    assert 'until you decide' in succeeds('--expire', site.folder, '--keep', '1h', '-y')


@pytest.mark.release
def test_only_the_chosen_side_expires_a_rejected_truncation(single: Site) -> None:
    kept = single.commit({0: b'kept'})
    single.commit({0: b'removed by mistake'})
    single.back_up()
    single.truncate(kept)
    single.commit({0: b'rejected'})
    single.back_up()
    single.back_up('--full')
    single.back_up('--make-default', '--branch', 1, '-y')
    before = single.files()
    single.back_up_with(lambda: False, keep=0)
    assert single.files() == before
    single.back_up('--make-default', '--branch', 2, '-y')     # it needs the files of branch 1
    for _ in range(2):
        single.commit({0: b'chosen'})
        single.back_up_with(lambda: False, keep=0)
    assert {path.name[:9] for path in single.files()} == {'0004-0004'}
    assert single.restored() == single.contents()
