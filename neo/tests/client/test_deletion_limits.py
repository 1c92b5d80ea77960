"""The lists by which workers decide what to delete."""
import sqlite3
from contextlib import closing

import pytest

from neo.client.packing import candidates
from neo.jobs.bucket_deletion.ledger import Ledger
from neo.jobs.bucket_deletion.lists import RECENT, Entry, Head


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


def test_only_the_recent_rounds_have_a_number() -> None:
    head = Head(b'cluster', 0, (), 0, 0, 0)
    ids = range(1000, 1000 + RECENT + 1)
    for id in ids:
        head = head.next(id, 0, 0)
    assert [head.number_of(id) for id in ids] == [0, *range(2, RECENT + 2)]
    assert head.number_of(0) == 0


@pytest.mark.parametrize('store_time, cluster_time, age', [(130, 210, 15), (110, 230, 15),
                                                           (90, 230, 5), (130, 190, 5)])
def test_a_list_ages_by_the_slower_clock(store_time: int, cluster_time: int, age: int) -> None:
    head = Head(b'cluster', 1, (7,), age=5, store_time=100, cluster_time=200)
    assert head.next(8, store_time, cluster_time).age == age


def ripe_keys(ledger: Ledger) -> list[str]:
    return [entry.key for entry in ledger.entries(is_ripe=True)]


def test_an_entry_ages_from_the_round_that_seals_it() -> None:
    with closing(Ledger()) as ledger:
        ledger.condemn(Entry('old', 'marker', sealed=2, age=10), 1, lacks_marker=False)
        ledger.condemn(Entry('marked', 'marker'), 1, lacks_marker=False)
        ledger.condemn(Entry('new', 'marker'), 1, lacks_marker=True)
        ledger.seal(3, 20)
        for age, keys in (9, []), (10, ['old']), (19, ['old']), (20, ['marked', 'old']):
            ledger.ripen(age)
            assert ripe_keys(ledger) == keys


def test_a_pin_spares_what_it_needs_and_what_was_sealed_later() -> None:
    with closing(Ledger()) as ledger:
        for key, sealed in ('before', 1), ('confirmed', 2), ('later', 3), ('needed', 1):
            ledger.condemn(Entry(key, 'marker', sealed), 1, lacks_marker=False)
        ledger.ripen(0)
        ledger.spare(2, lambda key: key == 'needed')
        assert ripe_keys(ledger) == ['before', 'confirmed']
