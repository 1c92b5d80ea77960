"""The lists by which workers decide what to delete."""
import sqlite3
from contextlib import closing

import pytest

from neo.client.blobs.deletion.ledger import Ledger
from neo.client.collecting import candidates


@pytest.mark.parametrize('gap', [127, 128, 129, 128 * 128])
def test_candidates_whose_gap_fills_a_byte(gap: int) -> None:
    oids = [gap, 2 * gap]
    assert list(candidates.decode(candidates.encode(oids)[0])) == oids


def test_no_candidate_is_added_at_the_limit() -> None:
    assert candidates.encode([1], limit=0)[1] == 0


def test_a_ledger_knows_the_referenced_keys_until_it_is_closed() -> None:
    with closing(Ledger()) as ledger:
        assert ledger.set_referenced(['one', 'two', 'one']) == 2
        assert ledger.is_referenced('one') and not ledger.is_referenced('three')
    with pytest.raises(sqlite3.Error):
        ledger.is_referenced('one')
