"""A storage answers a primary of NEO 2.9 truthfully: that one packs up to the confirmed tid."""
import pytest

from neo.protocol import limits
from neo.protocol.packets import (AskBeforeStop, ClusterStateChanged, ConfirmComplete, RemoveAbove,
                                  RequestTerm, Settle, StorageStops)
from neo.protocol.types import ClusterState, Cut

from .filled import Source, cells, complete, copied, put_in_force
from .script import CANDIDATE, HISTORY, MASTER_ADDRESS, TTID, Script, record

NEXT_TIMELINE = b'n' * 16


def serving(letters: str = 'UUUU') -> Script:
    """Return a storage that has nothing left to commit."""
    script = Script()
    script.m = script.join()
    script.recover(script.m, cells=cells(1, 1, letters))
    script.s2 = Source(script)
    script.a = script.client()
    script.wait(limits.LAZY_COMMIT)
    return script


def confirm(script: Script, acknowledged: int) -> int:
    return script.m.ask(ConfirmComplete(acknowledged)).tid


def end_after_crash(script: Script) -> int:
    """Return the tid at which a forced start would take the readable copies to end."""
    script.crash()
    script.m = script.join(session=2)
    return script.m.ask(RequestTerm(3, CANDIDATE)).copies.complete


def test_a_confirmed_tid_survives_a_crash_although_no_commit_was_seen() -> None:
    script = serving()
    assert confirm(script, 100) == 100
    assert end_after_crash(script) == 100


@pytest.mark.parametrize('acknowledged', [90, 100])
def test_nothing_new_costs_no_commit(acknowledged: int) -> None:
    script = serving()
    confirm(script, 100)
    commits = script.commits
    assert confirm(script, acknowledged) == 100 and script.commits == commits


def test_a_copy_that_becomes_out_of_date_ends_at_the_confirmed_tid() -> None:
    script = serving()
    confirm(script, 100)
    put_in_force(script, cells(1, 2, 'OUUU'))
    assert complete(script) == {0: 100}


def test_a_later_commit_counts_without_a_confirmation() -> None:
    script = serving()
    confirm(script, 100)
    script.commit(script.a, script.m, TTID, 110, record(0))
    put_in_force(script, cells(1, 2, 'OUUU'))
    assert complete(script) == {0: 110}


def test_a_copy_ends_below_a_transaction_that_is_still_locked() -> None:
    script = serving()
    script.a.voted(TTID, record(0))
    script.m.lock(TTID, 90)
    confirm(script, 100)
    assert end_after_crash(script) == 89


def test_an_out_of_date_copy_is_confirmed_as_far_as_it_has_replicated() -> None:
    script = serving('UUOO')
    copied(script, 50, 2)
    assert confirm(script, 100) == 0
    copied(script, 60, 3)
    assert confirm(script, 100) == 50
    assert end_after_crash(script) == 50


def test_commits_prove_nothing_in_a_copy_that_a_table_wrongly_calls_readable() -> None:
    script = serving('UUOO')
    script.a.voted(TTID, record(2))
    script.m.lock(TTID, 102, rows=(2,))
    script.m.unlock(TTID)
    assert script.m.ask(RequestTerm(2, CANDIDATE)).granted
    put_in_force(script, cells(2, 2, 'UUUO'))
    script.wait(limits.LAZY_COMMIT)
    assert end_after_crash(script) == 0


def test_a_new_cell_voids_an_earlier_confirmation() -> None:
    script = serving('UUU.')
    confirm(script, 100)
    put_in_force(script, cells(1, 2, 'UUUO'))
    assert confirm(script, 100) == 0


def test_a_confirmation_does_not_count_on_the_next_timeline() -> None:
    script = serving()
    confirm(script, 100)
    assert script.m.ask(RequestTerm(2, CANDIDATE)).granted
    cut = Cut(HISTORY, NEXT_TIMELINE, 50, 100, (), 0, 0)
    put_in_force(script, cells(2, 2, 'UUUU')._replace(cuts=(cut,)))
    script.m.ask(Settle(()))
    assert type(script.m.ask(RemoveAbove(NEXT_TIMELINE, 50, 100))) is RemoveAbove.Answer
    script.m.say(ClusterStateChanged(ClusterState.RUNNING, ''))
    assert confirm(script, 60) == 60


def test_a_full_storage_repeats_its_last_confirmation() -> None:
    script = serving()
    confirm(script, 100)
    script.node.conditions.change_disk('no space', full=True)
    assert script.m.ask(ConfirmComplete(200)).tid == 100


def test_a_storage_that_is_recovering_records_nothing() -> None:
    script = serving()
    assert script.m.ask(RequestTerm(2, CANDIDATE)).granted
    assert confirm(script, 100) == 0


def test_only_the_primary_is_believed() -> None:
    other_address = '127.0.0.1', 10001
    script = Script(masters=(MASTER_ADDRESS, other_address))
    other = script.join(address=other_address)
    script.m = script.serve()
    assert other.ask(ConfirmComplete(100)).tid == 0


def test_a_storage_exits_at_once_although_that_primary_wants_to_be_asked() -> None:
    script = serving()
    script.m.say(AskBeforeStop(True))
    assert not script.node.before_end()
    script.act()
    assert script.m.open and script.m.hears(StorageStops)
