"""Outcomes and caches in a cluster whose packs remove transaction metadata."""
from typing import Any

import pytest

from ...client.exception import OutcomeUnknown, TransactionFailed
from ...protocol.packets import Finish, ListTransactions, WhatBecameOf
from ...protocol.types import StoredMetadata
from .conversation import Conversation
from .test_catching_up import is_cached, lost, told
from .test_finish import finishing, past
from .test_legacy import replace
from .test_saved_cache import add, cached, former, started


def ask_after_pruning(c: Conversation, pruned: int, tid: int | None) -> None:
    question, answer = c.master.hears(WhatBecameOf)
    c.changes_table(c.table.with_pruned(pruned))
    answer(WhatBecameOf.Answer(question.ttid, tid))


@pytest.mark.parametrize('replaced', [False, True])
@pytest.mark.parametrize('pruned, error', [(10, TransactionFailed), (11, OutcomeUnknown)])
def test_an_outcome_is_certain_unless_its_tid_may_be_pruned(pruned: int, error: type,
                                                            replaced: bool) -> None:
    c, _, finish = finishing(last_tid=10)
    if replaced:
        c = replace(c)
        finish = c.client.find_out(finish)
        c.up(last_tid=20, id='C2')
    else:
        c.master.breaks()
        c.wait(1)
        c.welcome(term=2, last_tid=20)
        c.next_ttid = 2 << 43
        c.catches_up([(20, (1,))])
    ask_after_pruning(c, pruned, None)
    assert isinstance(finish.error, error)
    assert not c.client.outcomes.finishing and not c.client.transactions
    assert not c.client.told.are_held


@pytest.mark.parametrize('pruned, found, outcome', [
    (6, None, TransactionFailed), (7, None, OutcomeUnknown), (7, 5, None)])
def test_the_outcome_of_an_import(pruned: int, found: int | None, outcome: type | None) -> None:
    c = Conversation()
    storage, = c.up()
    importing = c.import_batch([past(5, 0), past(7, 1)])
    storage.votes()
    c.master.hears(Finish)
    heir = replace(c)
    heir.up(last_tid=9, id='C2')
    finish = heir.client.find_out(importing)
    ask_after_pruning(heir, pruned, found)
    assert isinstance(finish.error, outcome) if outcome else finish.result == 7


def report_changes(storage: Any, pruned: int) -> None:
    """Transaction 10 is gone, and 20 has changed object 2.  The client's table says nothing."""
    _, answer = storage.hears(ListTransactions)
    answer(ListTransactions.Answer((StoredMetadata(20, 20, ' ', b'', b'', b'', (2,)),), None,
                                   None, (), pruned))


@pytest.mark.parametrize('pruned', [10, 11])
def test_the_cache_survives_a_reconnection_unless_pruning_has_passed_it(pruned: int) -> None:
    c = lost()
    report_changes(c.meet('S1'), pruned)
    assert told(c) == [(20, (2,) if pruned == 10 else None)]
    assert is_cached(c, 1, 21) == (pruned == 10) and not is_cached(c, 2, 21)


def test_a_saved_cache_is_used_unless_pruning_has_passed_it() -> None:
    as_of, revisions = former()
    c, storage = started()
    operation = c.do('revalidate', as_of)
    report_changes(storage, 10)
    assert add(c, operation, revisions) and cached(c) == [1, 3]

    operation = c.do('revalidate', as_of)
    c.changes_table(c.table.with_pruned(15))
    storage.tells_missed([(10, ())], agrees=False)
    assert 'packs have removed transaction metadata' in str(operation.error)
