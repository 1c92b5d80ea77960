"""Tids and dates, as people write them."""
from argparse import ArgumentTypeError

import pytest

from neo.cli.tids import may_be_date, span, tid, tid_to_keep
from neo.cluster.ids import moment, tid_at, tid_text

WHEN = 1797773400               # 2026-12-20 13:30:00 UTC


@pytest.mark.parametrize('text', [
    '2026-12-20 13:30', '2026-12-20T13:30', '2026-12-20T13:30:00Z', '2026-12-20 13:30:00 UTC',
    '2026-12-20 13:30:00.000000 UTC', '2026-12-20 14:30 +01:00', '2026-12-20T08:00:00-0530',
    '2026-12-20 15:30+02', '2026/12/20 13:30', '20.12.2026 13:30', 'Sun Dec 20 13:30:00 UTC 2026',
    'Sun, 20 Dec 2026 14:30:00 +0100', '20 December 2026 13:30 GMT', 'dec 20th, 2026 13:30',
    '2026-12-20 13:30:00,000', str(WHEN), str(float(WHEN)), '1_797_773_400', '1.7977734e9',
    '202612201330', '20261220133000', '20261220T1330', '20261220T133000Z', '20261220T143000+0100',
    '20261220 13:30', '2026-12-20-13-30', '2026-12-20-13-30-00', '٢٠٢٦١٢٢٠ ١٣:٣٠'])
def test_dates(text: str) -> None:
    assert tid(text) == tid_at(WHEN)


@pytest.mark.parametrize('text', [
    '', '13:30', '2026-12', 'Dec 2026', '12/20/2026', '2026-02-30', '2026-12-20 25:00',
    '2026-12-20 13:30 CET', '2026-12-20 1:30 pm', '2026-12-20 2026-12-21', '2026-12-20 +25:00',
    'yesterday', 'x:5', 'nan', '9999-01-01', 'tid:', '0x', '0x1 2', 'tid:5 2026-12-20',
    '0x041ac49a2f0c1e00 14:30', 'tid:-0', '20261320', '20261220 1330', '2026-12-20-05', 'inf'])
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


@pytest.mark.parametrize('text', ['0', '1989-12-31'])
def test_a_time_before_all_transactions_is_a_slip(text: str) -> None:
    with pytest.raises(ArgumentTypeError, match='everything would be removed'):
        tid_to_keep(text)


@pytest.mark.parametrize('text, advice', [
    ('2027', 'Give a full date'), ('7', 'Give a full date'), ('-3600', 'Give a full date'),
    ('270103', 'Give a full date'), ('03012027', 'Give a full date'),
    ('2027_01_03', 'Give a full date'), ('2999010314', 'or the timestamp as 2999010314.0'),
    ('1797773400123', 'in seconds, such as 1797773400.123'),
    ('295764907536162304', 'write tid:295764907536162304'),
    ('0412345678e00001', 'write 0x0412345678e00001'),
    ('tid:0412345678901234', 'write 0x0412345678901234 if'),
    ('2026-12-20 13:30 CST', 'instead of CST, give the offset'),
    ('2026-12-20 13:30 +01:75', '+01:75 is not an offset'),
    ('2026-12-20 14:30-15:30', '-15:30 is not an offset'),
    ('Mon 2026-12-20', '2026-12-20 is a Sunday')])
def test_a_doubtful_text_is_refused_with_advice(text: str, advice: str) -> None:
    for parse in tid, tid_to_keep:
        with pytest.raises(ArgumentTypeError) as refusal:
            parse(text)
        assert advice in str(refusal.value)


def test_a_timestamp_is_never_mistaken_for_a_date_once_it_has_come() -> None:
    assert may_be_date('2027010314', now=WHEN)
    assert not may_be_date('2027010314', now=2027010314)


@pytest.mark.parametrize('text', ['2026-12-20', '20261220', '20 Dec 2026'])
def test_a_date_alone_is_the_start_of_its_day(text: str) -> None:
    assert tid(text) == tid_to_keep(text) == tid('2026-12-20 00:00')
    assert span(text, whole_day=True) == (tid(text), tid('2026-12-21') - 1)
