"""Tids and dates, as people write them."""
import logging
import os
import re
import subprocess
import sys
from argparse import ArgumentTypeError
from collections.abc import Callable
from pathlib import Path

import pytest
from ZODB.utils import p64, readable_tid_repr

from neo.cli import zodb_ids
from neo.cli.tids import is_id, may_be_date, span, tid, tid_to_keep
from neo.cluster.ids import moment, tid_at, tid_text
from neo.runtime.system.logs import ZonedFormatter
from neo.scripts.backup_options import points
from ..needs import need_package

WHEN = 1797773400               # 2026-12-20 13:30:00 UTC


@pytest.mark.parametrize('text', [
    '2026-12-20 13:30', '2026-12-20T13:30', '2026-12-20T13:30:00Z', '2026-12-20 13:30:00 UTC',
    '2026-12-20 13:30:00.000000 UTC', '2026-12-20 14:30 +01:00', '2026-12-20T08:00:00-0530',
    '2026-12-20 15:30+02', '2026/12/20 13:30', '20.12.2026 13:30', 'Sun Dec 20 13:30:00 UTC 2026',
    'Sun, 20 Dec 2026 14:30:00 +0100', '20 December 2026 13:30 GMT', 'dec 20, 2026 13:30',
    '(2026-12-20 13:30:00 UTC)',
    '2026-12-20 13:30:00,000', str(WHEN), str(float(WHEN)), '1.7977734e+09',
    '202612201330', '20261220133000', '20261220T1330', '20261220T133000Z', '20261220T143000+0100',
    '20261220 13:30', '2026-12-20-13-30', '2026-12-20-13-30-00',
    'Sun Dec 20 01:30:00 PM UTC 2026', 'Sun 2026-12-20 13:30:00 UTC', 'Sun Dec 20 13:30:00 2026'])
def test_dates(text: str) -> None:
    assert tid(text) == tid_at(WHEN)


@pytest.mark.parametrize('text', [
    '', '13:30', '2026-12', 'Dec 2026', '12/20/2026', '2026-02-30', '2026-12-20 25:00',
    '2026-12-20 13:30 CET', '2026-12-20 13:30 pm', '2026-12-20 2026-12-21', '2026-12-20 +25:00',
    'yesterday', 'x:5', 'nan', '9999-01-01', 'tid:', '0x', '0x1 2', 'tid:5 2026-12-20',
    '0x041ac49a2f0c1e00 14:30', 'tid:-0', '20261320', '20261220 1330', '2026-12-20-05', 'inf',
    '2026-12-20 13:30 cet', '2026-12-20 pm', '2026-12-20 13:30:1', '20 Ma 2026', '20261220-0500',
    '2026-12-20 13:30 localtime', '2026-12-20 13:30 +01:00 Europe/Paris', '20261220_24',
    '2026-12-20+01:00', '2026-12-20 13.30', '2026-12-20 24:00', '2026-W51', '2026-12-20:01:00',
    '2026-12-20 13:30 +030', '-3600', '03012027', '2027_01_03', '2027_01_04_02', '270104_1405',
    '+2999010402', '02999010402', '2999010402.', '29990104e2', '٢٠٢٦١٢٢٠', '1٧97773400'])
def test_what_is_none_or_may_be_another_one(text: str) -> None:
    with pytest.raises(ArgumentTypeError, match='is not a valid time or TID'):
        tid(text)


def test_the_refusal_of_an_abbreviation_shows_times_that_are_accepted() -> None:
    with pytest.raises(ArgumentTypeError) as refusal:
        tid('2026-12-19 22:00 CET')
    examples = str(refusal.value).split('"')[1::2]
    assert len(examples) == 3
    assert all(map(tid, examples))


@pytest.mark.parametrize('text', [
    '2026/12/20 14:30:00 GMT+1', '2026/12/20 14:30:0.000000 Europe/Paris',
    "DateTime('2026/12/20 08:30:00 US/Eastern')", '2026/12/20 19:00:00 GMT+0530',
    '2026/12/20 19:00:00 GMT+530', '2026/12/20 10:00:00 GMT-0330', '2026/12/20 12:30:00 Etc/GMT+1',
    'Dec. 20, 2026 1:30 pm',
    'December 21, 2026 12:30 am GMT+11', 'Dec 20, 2026 12:30 PM GMT-1', '20 Dec, 2026 01:30 PM',
    'Sunday, December 20, 2026 at 2:30pm europe/paris', '20/Dec/2026:14:30:00 +0100',
    '[20/Dec/2026:14:30:00 +0100]', '"2026-12-20T13:30:00+00:00"', '20261220-133000',
    '2026/12/20 10:30:00 America/Sao_Paulo',
    '20261220_1330', '20261220_133000', '2026-12-20 13:29:60.000000'])
def test_what_zope_plone_and_logs_print(text: str) -> None:
    assert tid(text) == zodb_ids.first_tid(text) == tid_at(WHEN)
    assert not is_id(text)


@pytest.mark.parametrize('text', ['2026/12/20 22:30:00 Japan', '2026/12/20 13:30:00 GB'])
def test_an_old_name_of_a_zone_is_no_abbreviation(text: str) -> None:
    need_package('tzdata')      # Debian 13's own database lacks these names
    assert tid(text) == tid_at(WHEN)


def test_every_example_of_the_manual() -> None:
    page = (Path(__file__).parents[3] / 'docs/operations.md').read_text()
    table = page.partition('| Date and time |')[2].partition('| Tid |')[0]
    examples = re.findall(r'`([^`]*\d{4}[^`]*)`', table)
    assert len(examples) > 10
    for example in examples:
        assert tid('2026-12-30 23:00Z') <= tid_to_keep(example) < tid('2026-12-31 14:30:06Z')


def test_an_underscore_separates_date_and_hour() -> None:
    assert span('20270104_02') == span('2027-01-04 02:00')


def test_a_day_in_a_zone_ends_at_its_midnight() -> None:
    first, last = span('2026-10-25 Europe/Paris', whole_day=True)
    assert first == tid('2026-10-25 00:00 +02:00')
    assert last == tid('2026-10-26 00:00 +01:00') - 1


def test_a_missing_zone_database_is_named() -> None:
    script = ('import sys; sys.modules["tzdata"] = None\n'      # as if it were not installed
              'from neo.cli.tids import tid; tid("2026-12-20 14:30 Europe/Paris")')
    result = subprocess.run([sys.executable, '-c', script], capture_output=True, text=True,
                            env={**os.environ, 'PYTHONTZPATH': ''})
    assert 'no time zone database. Install the package tzdata' in result.stderr


@pytest.mark.parametrize('seconds', [0, 5.123456, 5.9999997])
def test_a_tid_with_its_date_is_that_tid(seconds: float) -> None:
    committed = tid_at(WHEN + seconds) - 17
    for text in tid_text(committed), readable_tid_repr(p64(committed + 34)):
        expected = int(text[:18], 16)
        assert is_id(text)
        assert span(text) == (expected, expected)


def test_a_tid_with_another_date_is_refused() -> None:
    text = '%#018x (2026-12-20 13:30:06 UTC)' % tid_at(WHEN + 5.5)
    for parse in tid, tid_to_keep, zodb_ids.first_tid, zodb_ids.exact_tid:
        with pytest.raises(ArgumentTypeError, match='is 2026-12-20 13:30:05.500000 UTC. Give'):
            parse(text)


def test_what_neoctl_prints_stays() -> None:
    """Its times are shortened: the transaction that they are of is not to be removed."""
    committed = tid_at(WHEN + 5.123456) + 17
    assert tid_to_keep(moment(committed)) >= committed
    assert tid_to_keep('2026-12-20 13:30:05 UTC') >= committed
    assert tid_text(tid_to_keep('2026-12-20 13:30:05Z')).endswith('(2026-12-20 13:30:05 UTC)')
    assert tid_to_keep('2026-12-20 13:30Z') == tid_at(WHEN)


@pytest.mark.parametrize('parse', [tid_to_keep, points])
@pytest.mark.parametrize('text', [
    '2026-12-20', '20261220', '2026-12-20 14:30', '2026-12-20T14:30:00', '202612201430',
    '2026/12/20 14:30:5.123000', 'Dec 20, 2026 02:30 PM', '2026-12-20-14-30-05', '20261220-143005'])
def test_a_time_that_changes_data_needs_its_zone(parse: Callable[[str], object], text: str) -> None:
    with pytest.raises(ArgumentTypeError, match='has no time zone') as refusal:
        parse(text)
    paris, offset, universal = re.findall('"(.*?)"', str(refusal.value))
    assert parse(paris) == parse(offset) != parse(universal)
    assert span(universal) == span(text)


def test_the_time_in_the_name_of_a_directory_has_its_zone() -> None:
    assert tid_to_keep('2026-12-20-133000Z') == tid_to_keep('2026-12-20 13:30:00 UTC')


def test_the_time_in_a_log_has_its_zone() -> None:
    logged = ZonedFormatter('%(asctime)s').format(logging.makeLogRecord({'created': WHEN + .25}))
    assert tid_to_keep(logged) == tid_to_keep('2026-12-20 13:30:00.250 UTC')


@pytest.mark.parametrize('text', ['0', '1989-12-31'])
def test_a_time_before_all_transactions_is_a_slip(text: str) -> None:
    with pytest.raises(ArgumentTypeError, match='everything would be removed'):
        tid_to_keep(text)


@pytest.mark.parametrize('text, advice', [
    ('2027', 'Give a full date'), ('7', 'Give a full date'), ('270103', 'Give a full date'),
    ('2999010314', 'or the timestamp as 2999010314.0'),
    ('1797773400123', 'in seconds, such as 1797773400.123'),
    ('295764907536162304', 'write tid:295764907536162304'),
    ('0412345678e00001', 'write 0x0412345678e00001'),
    ('tid:0412345678901234', 'write 0x0412345678901234 if'),
    ('2026-12-20 13:30 CST', 'such as CST can mean several zones'),
    ('2026-12-20 13:30 +01:75', '+01:75 is not an offset'),
    ('2026-12-20 14:30-15:30', '-15:30 is not an offset'),
    ('2026-12-20 13:30 GMT+30', '+30:00 is not an offset'),
    ('20/Dec/2026:19:00:00 +0550', 'End the offset with 30'),
    ('2026-12-20 13:30 Europe/Pariss', "not in this machine's time zone database"),
    ('2026-10-25 02:30 Europe/Paris', 'twice in Europe/Paris, because the clocks go back. Instead'
     ' of the zone, give the offset: +0200 before the change, or +0100 after it'),
    ('2026-03-29 02:30 Europe/Paris', 'does not exist in Europe/Paris'),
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
    assert tid(text) == tid_to_keep(text + ' UTC') == tid('2026-12-20 00:00')
    assert span(text, whole_day=True) == (tid(text), tid('2026-12-21') - 1)
