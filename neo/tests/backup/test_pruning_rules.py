"""When pruning makes a file or a branch useless, at the exact limits."""
import pytest

from neo.backup.saving.pruning import allowed_pruning, is_valid, may_be_left_out, overtaken
from neo.backup.saving.tip import Tip
from neo.backup.source.source import State
from neo.backup.store.branches import Branch
from neo.backup.store.entries import Oids
from neo.backup.store.file_format import Extent
from neo.protocol.types import StoredMetadata

from .sites import Site


def pruned_to(tid: int) -> State:
    return State(0.0, b'cluster', b'history', 'timeline', tid + 1, (), tid, tid, pruned=tid,
                 pruned_here=tid)


@pytest.mark.parametrize('pruned, counts', [(4, True), (5, True), (6, False)])
def test_a_file_counts_while_pruning_has_not_passed_its_start(pruned: int, counts: bool) -> None:
    assert is_valid(Tip(1, 1, after=5), pruned_to(0), pruned_to(pruned)) == counts


def test_a_file_that_was_read_across_a_rollback_does_not_count() -> None:
    before = pruned_to(0)
    assert not is_valid(Tip(1, 1), before, before._replace(past='another timeline'))


@pytest.mark.parametrize('oids, is_needed', [((1,), True), ((1, 2), True), ((2,), False)])
def test_an_emptied_transaction_is_needed_if_it_may_have_deleted_a_stored_object(
        oids: tuple[int, ...], is_needed: bool) -> None:
    stored = Oids()
    stored.add_objects([1])
    state = pruned_to(0)._replace(last=9, packed=5, prunes=True)
    metadata = StoredMetadata(5, 0, ' ', b'', b'', b'', oids)
    assert may_be_left_out(metadata, Tip(1, 1), state, stored) is not is_needed


def test_a_branch_is_overtaken_once_pruning_has_passed_its_end(single: Site) -> None:
    last = single.commit({0: b'root'})
    single.back_up()
    with single.open().reading() as folder:
        branch, = folder.branches
    assert overtaken(branch, pruned_to(last)) is None
    assert overtaken(branch, pruned_to(last + 1))


def test_a_branch_without_an_intact_file_is_not_overtaken() -> None:
    """Its files would be removed, although they may only be unreadable for now."""
    branch = Branch([], Extent(1, 1, 5), {}, {})
    assert overtaken(branch, pruned_to(6)) is None
    assert allowed_pruning(branch, pruned_to(6)) == 0
