"""Nothing expires while the cluster or its last backup has only a part of the data."""
from neo.copying.facts import ClusterFacts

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
