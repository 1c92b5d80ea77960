"""Tids and dates, as people write them."""
from argparse import ArgumentTypeError

import pytest

from neo.cli.tids import tid, tid_to_keep
from neo.cluster.ids import moment, tid_at, tid_text

WHEN = 1797773400               # 2026-12-20 13:30:00 UTC


@pytest.mark.parametrize('text', [
    '2026-12-20 13:30', '2026-12-20T13:30', '2026-12-20T13:30:00Z', '2026-12-20 13:30:00 UTC',
    '2026-12-20 13:30:00.000000 UTC', '2026-12-20 14:30 +01:00', '2026-12-20T08:00:00-0530',
    '2026-12-20 15:30+02', '2026/12/20 13:30', '20.12.2026 13:30', 'Sun Dec 20 13:30:00 UTC 2026',
    'Sun, 20 Dec 2026 14:30:00 +0100', '20 December 2026 13:30 GMT', 'dec 20th, 2026 13:30',
    '2026-12-20 13:30:00,000', str(WHEN), str(float(WHEN))])
def test_dates(text: str) -> None:
    assert tid(text) == tid_at(WHEN)


@pytest.mark.parametrize('text', [
    '', '13:30', '2026-12', 'Dec 2026', '12/20/2026', '2026-02-30', '2026-12-20 25:00',
    '2026-12-20 13:30 CET', '2026-12-20 1:30 pm', '2026-12-20 2026-12-21', '2026-12-20 +25:00',
    'yesterday', 'x:5', 'nan', '9999-01-01', 'tid:', '0x', '0x1 2', 'tid:5 2026-12-20'])
def test_what_is_none_or_may_be_another_one(text: str) -> None:
    with pytest.raises(ArgumentTypeError, match='is not a TID'):
        tid(text)


def test_what_neoctl_prints_stays() -> None:
    """Its times are shortened: the transaction that they are of is not to be removed."""
    committed = tid_at(WHEN + 5.123456) + 17
    assert tid_to_keep(moment(committed)) >= committed
    assert tid_to_keep('2026-12-20 13:30:05 UTC') >= committed
    assert tid_text(tid_to_keep('2026-12-20 13:30:05')).endswith('(2026-12-20 13:30:05 UTC)')
    assert tid_to_keep('2026-12-20 13:30') == tid_at(WHEN)


@pytest.mark.parametrize('text', ['0', '5', '20261220', '1989-12-31'])
def test_a_time_before_all_transactions_is_a_slip(text: str) -> None:
    with pytest.raises(ArgumentTypeError, match='everything would be removed'):
        tid_to_keep(text)
