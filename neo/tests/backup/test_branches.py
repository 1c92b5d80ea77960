"""Which files lead to which moments, and which moment is restored."""
import pytest

from neo.backup.store.branches import Branch, OrLatest, Span, branches_of, by_survey, choose
from neo.backup.store.errors import BackupError
from neo.backup.store.file_format import (DISCARDED, LOST_BLOB, LOST_RECORD, Extent, Hole, Loss,
                                          Name, Omitted, Summary)
from neo.cluster.ids import tid_text
from neo.cluster.table.facts import Facts
from neo.scripts.backup_options import points

from .handmade import summary


def branches(*files: Summary | Name | Extent) -> list[Branch]:
    """A Name stands for a file that cannot be read."""
    whole = {file.name: file for file in files if isinstance(file, Summary)}
    return branches_of([*whole, *[file for file in files if isinstance(file, Name)]],
                       [file for file in files if isinstance(file, Extent)], whole)


def chosen(found: list[Branch], wanted: Span | None, number: int | None = None) -> tuple[int, int]:
    branch, moment = choose(found, wanted, number)
    return branch.number, moment


def refusal(found: list[Branch], wanted: Span | None, number: int | None = None) -> str:
    with pytest.raises(BackupError) as caught:
        choose(found, wanted, number)
    return str(caught.value)


def test_the_longest_files_make_the_chain() -> None:
    merged, last = summary(0, 20, level=1), summary(20, 30)
    branch, = branches(summary(0, 10), summary(10, 20), merged, last, Extent(1, 1, 30))
    assert branch.files == [merged, last] and branch.chain == [(merged, 20), (last, 30)]
    assert branch.spans() == [(1, 30)] and branch.problem is None


@pytest.mark.parametrize('rest', [
    summary(20, 30), Name(1, 1, 10, 20), Extent(1, 1, 20), summary(10, 20, history=b'other')],
    ids=['a gap', 'unreadable', 'the end is missing', 'another history'])
def test_a_branch_ends_before_a_file_that_it_lacks(rest: Summary | Name | Extent) -> None:
    found = branches(summary(0, 10), rest)
    assert found[0].spans() == [(1, 10)]
    assert 'is incomplete after ' + tid_text(10) in refusal(found, None)
    assert chosen(found, (10, 10)) == (1, 10)


@pytest.mark.parametrize('file', [summary(10, 20), Name(1, 1, 0, 10), Extent(1, 1, 10),
                                  Name(1, 1, 0, 0)])
def test_a_branch_without_its_first_file_restores_nothing(file: Summary | Name | Extent) -> None:
    found = branches(file)
    assert found[0].spans() == []
    assert 'is incomplete from its start' in refusal(found, None)
    assert 'Nothing can be restored' in refusal(found, (5, 5))


def test_only_the_newest_branches_are_missed_by_their_extents() -> None:
    found = branches(Extent(1, 1, 10), summary(0, 10, 2, 2), Extent(2, 2, 10), Extent(3, 3, 10))
    assert [(branch.number, branch.latest()) for branch in found] == [(2, 10), (3, 0)]


def test_a_branch_inherits_up_to_its_fork() -> None:
    one, two = summary(0, 10), summary(10, 20, holes=(Hole(12, 14, True), Hole(17, 19, True)))
    own = summary(15, 40, 2, parent=1, fork=15, history=b'other')
    branch = branches(one, two, summary(20, 30), own)[1]
    assert branch.chain == [(one, 10), (two, 15), (own, 40)]
    assert branch.spans() == [(1, 11), (14, 40)]


@pytest.mark.parametrize('parent', [summary(0, 10), summary(0, 20, copy=7), Name(1, 1, 0, 20)],
                         ids=['too short', 'of another full backup', 'unreadable'])
def test_a_branch_needs_its_parent(parent: Summary | Name) -> None:
    branch = branches(parent, summary(15, 40, 2, parent=1, fork=15),
                      summary(10, 15, 2, parent=1, fork=15))[1]
    assert branch.problem and branch.spans() == []


def test_holes_are_left_out() -> None:
    packed, truncated = Hole(1, 5, True), Hole(8, 12, False)
    branch, = branches(summary(0, 20, holes=(packed, truncated, Hole(18, 25, False))))
    assert branch.spans() == [(5, 7), (12, 17)] and branch.packed_holes() == [packed]
    assert [branch.best(span) for span in [(1, 4), (1, 6), (6, 11), (8, 11), (0, 99)]] == [
        0, 6, 7, 0, 17]


def test_the_newest_branch_that_has_the_moment_is_chosen() -> None:
    found = branches(summary(0, 30), summary(0, 20, 2, 2))
    assert chosen(found, None) == (2, 20)
    assert chosen(found, (15, 15)) == (2, 15) and chosen(found, (15, 25)) == (1, 25)
    assert chosen(found, None, 1) == (1, 30) and chosen(found, (15, 15), 1) == (1, 15)
    assert 'no branch 3' in refusal(found, None, 3)


@pytest.mark.parametrize('newer', [summary(0, 20, 2, 2, complete=False),
                                   summary(0, 20, 2, 2, holes=(Hole(1, 30, True),))])
def test_an_unfinished_backup_is_not_the_latest(newer: Summary) -> None:
    assert chosen(branches(summary(0, 10), newer), None) == (1, 10)
    assert 'no backup was completed' in refusal(branches(newer), None)


def test_an_older_branch_does_not_stand_in_for_a_corrupt_one() -> None:
    assert 'branch 2 is incomplete' in refusal(branches(summary(0, 10), Name(2, 2, 0, 20)), None)


def test_a_refusal_names_the_nearest_moments() -> None:
    found = branches(summary(0, 30, first=5, holes=(Hole(10, 20, True),)))
    assert 'Nearest: %s and %s;' % (tid_text(9), tid_text(20)) in refusal(found, (15, 15))
    assert 'Nearest: %s;' % tid_text(5) in refusal(found, (2, 2))
    assert '--at %#018x' % 30 in refusal(found, (31, 31))


@pytest.mark.parametrize('date, expected', [
    ('2020-02-03-04', '04:00'), ('2020-02-03-04-05', '04:05'), ('2020-02-03-04-05-06', '04:05:06'),
    ('2020-02-04-00', '23:00')])
def test_dates_of_repozo(date: str, expected: str) -> None:
    found = branches(summary(0, points('2020-02-03 23:00 UTC')[1]))
    assert choose(found, points(date + ' UTC'))[1] == points('2020-02-03 %s UTC' % expected)[1]


def test_a_date_that_begins_with_the_last_transaction_is_not_after_the_backup() -> None:
    found = branches(summary(0, 30), summary(0, 20, 2, 2))
    assert chosen(found, OrLatest(30, 40)) == (1, 30)
    assert chosen(found, OrLatest(31, 40)) == (2, 20)


def test_a_single_transaction_can_be_restored() -> None:
    assert chosen(branches(summary(0, 1)), (1, 1)) == (1, 1)


def test_a_hole_can_begin_with_the_last_transaction() -> None:
    branch, = branches(summary(0, 10, holes=(Hole(10, 20, True),)))
    assert branch.latest() == 9


def test_only_a_hole_from_the_start_may_lack_transactions() -> None:
    branch, = branches(summary(0, 20, holes=(Hole(0, 5, True), Hole(8, 12, True))))
    assert branch.absent == 5


def test_a_branch_does_not_need_the_file_that_follows_its_fork() -> None:
    shared = summary(0, 10)
    own = summary(10, 30, 2, parent=1, fork=10)
    _, branch = branches(shared, summary(10, 20), own)
    assert branch.chain == [(shared, 10), (own, 30)]


def test_a_rewrite_cannot_follow_a_file_that_an_earlier_rewrite_has_replaced() -> None:
    originals = [summary(0, 10), summary(10, 20)]
    earlier = summary(0, 10, name=Name(1, 1, 0, 10, 1), omitted=Omitted(((1, 3),), survey=1))
    later = summary(10, 20, name=Name(1, 1, 10, 20, 2), omitted=Omitted(survey=2, before=3))
    assert by_survey([earlier, later]) == [0, 3]
    assert branches(*originals, later)[0].files == originals
    assert branches(*originals, earlier, later)[0].files == [earlier, later]


@pytest.mark.parametrize('leftover', [summary(0, 20, 2, 2), Extent(2, 2, 20)],
                         ids=['file', 'extent'])
def test_a_discarded_branch_counts_only_if_it_has_grown_since(leftover: Summary | Extent) -> None:
    assert len(branches(summary(0, 10), leftover, Extent(DISCARDED, 2, 20))) == 1
    assert len(branches(summary(0, 10), leftover, Extent(DISCARDED, 2, 19))) == 2


def test_a_point_has_the_losses_up_to_it() -> None:
    record = Loss(5, LOST_RECORD, 1)
    branch, = branches(summary(0, 10, losses=(record, Loss(6, LOST_BLOB, 2))))
    assert branch.losses(5) == [record]
    assert branch.lost_records() == {5: [1]}


@pytest.mark.parametrize('earlier', [None, Facts()], ids=['no facts', 'no placeholders'])
def test_placeholders_are_recognized_after_files_without_them(earlier: Facts | None) -> None:
    facts = Facts(placeholders=True)
    branch, = branches(summary(0, 10, facts=earlier), summary(10, 20, facts=facts))
    assert branch.has_placeholders


# -- incomplete data ------------------------------------------------------------------------------
def marked(file: Summary, after: int = 0) -> Summary:
    return file._replace(complete=False, incomplete_after=after)


@pytest.mark.parametrize('files', [
    [summary(0, 10), marked(summary(10, 20), 10)], [marked(summary(0, 20), 10)]],
    ids=['separate', 'merged'])
def test_the_latest_point_is_the_last_one_with_complete_data(files: list[Summary]) -> None:
    branch, = branches(*files)
    assert chosen([branch], None) == (1, 10)
    assert not branch.is_incomplete_at(10)
    assert branch.is_incomplete_at(11)


def test_incomplete_data_is_chosen_only_if_there_is_no_other() -> None:
    half = marked(summary(0, 20, 2, 2))
    found = branches(summary(0, 10), half)
    assert chosen(found, None) == (1, 10)
    assert chosen(found, (5, 5)) == (1, 5)
    assert chosen(found, (15, 15)) == (2, 15)
    assert chosen(branches(half), None) == (2, 20)


def test_a_later_file_completes_incomplete_data() -> None:
    found = branches(summary(0, 10), marked(summary(0, 20, 2, 2)), summary(20, 30, 2, 2))
    assert chosen(found, None) == (2, 30)
    assert not found[1].is_incomplete_at(20)


def test_an_older_branch_does_not_stand_in_for_one_that_a_lost_file_may_have_completed() -> None:
    found = branches(summary(0, 10), marked(summary(0, 20, 2, 2)), Extent(2, 2, 30))
    assert 'damaged or missing' in refusal(found, None)


def test_an_older_branch_does_not_stand_in_for_one_that_was_once_completed() -> None:
    """The file that completed it was missing when the last one was written."""
    found = branches(summary(0, 10), marked(summary(0, 20, 2, 2)), summary(20, 20, 2, 2),
                     marked(summary(20, 30, 2, 2)))
    assert choose(found, None)[0].number == 2


def test_a_diverged_branch_has_to_be_named() -> None:
    files = {file.name: file for file in (summary(0, 1), summary(0, 2, 2, 2, diverged=True))}
    default, diverged = both = branches_of(files, (), files)
    assert choose(both, None) == choose(both, (1, 2)) == (default, 1)
    assert choose(both, None, 2) == (diverged, 2)
    with pytest.raises(BackupError, match='there is no default branch'):
        choose([diverged], None)
