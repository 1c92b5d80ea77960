"""Whether a cluster has the transactions of its backup."""
from typing import Any

from neo.backup.saving.appending import Copying
from neo.backup.saving.coverage import Coverage, coverage_of
from neo.backup.source.source import BackupClient, State
from neo.protocol.types import Cut, Incomplete

from .clones import night
from .sites import Site, succeeds


def coverage(site: Site, **changes: Any) -> Coverage:
    """Judge the site as if its state had these changes."""
    source = BackupClient('test', site.storage)
    state = source.read_state()._replace(**changes)
    with site.open().reading() as folder:
        return coverage_of(folder, Copying(folder, source, print, lambda: False), state)


def state_of(site: Site) -> State:
    return BackupClient('test', site.storage).read_state()


def test_a_clone_has_all_until_production_is_backed_up_further(single: Site, clone: Site) -> None:
    single.commit({0: b'later'})
    assert coverage(single) is coverage(clone) is Coverage.ALL
    # It has every transaction, but no record leads to its timeline, so the backup would fork.
    assert coverage(clone, history=b'unrecorded') is Coverage.UNSETTLED
    single.back_up()
    assert coverage(clone) is Coverage.LACKING
    clone.commit({0: b'its own'})
    assert coverage(clone) is Coverage.LACKING
    assert coverage(clone, incomplete=Incomplete.RESTORE) is Coverage.UNSETTLED
    # Pruning leaves no proof either way.
    assert coverage(clone, pruned=state_of(clone).last) is Coverage.UNSETTLED


def test_an_undecided_fork_leaves_both_sides_unsettled(single: Site, clone: Site) -> None:
    night(single, clone)
    assert coverage(single) is coverage(clone) is Coverage.UNSETTLED
    succeeds(single.folder, '--make-default', '--branch', 1)
    assert (coverage(single), coverage(clone)) == (Coverage.ALL, Coverage.UNSETTLED)
    night(clone)
    assert coverage(single) is Coverage.UNSETTLED


def test_what_a_cluster_has_removed_itself_is_not_lacking(single: Site) -> None:
    single.commit({0: b'kept'})
    kept = state_of(single)
    single.commit({0: b'removed'})
    single.back_up()
    last = state_of(single).last
    single.truncate(kept.last)
    assert coverage(single) is Coverage.UNSETTLED       # a copy could have done the same
    with single.open().writing() as folder:
        folder.timelines.add(state_of(single).cuts, ())
    assert coverage(single) is Coverage.ALL
    forced = Cut(kept.history, b'forced', kept.last, last, (b'storage',))
    assert coverage(single, history=forced.history, cuts=(forced,)) is Coverage.UNSETTLED
    assert coverage(single, history=kept.history, cuts=()) is Coverage.LACKING
    single.truncate(0)
    assert coverage(single, incomplete=Incomplete.NO) is Coverage.UNSETTLED


def test_a_damaged_backup_proves_no_lack(single: Site, clone: Site) -> None:
    night(single)
    for path in single.files():
        path.write_bytes(b'damaged')
    assert (coverage(single), coverage(clone)) == (Coverage.ALL, Coverage.UNSETTLED)
