"""Oids and tids can be pasted from the messages of ZODB."""
from argparse import ArgumentTypeError

import pytest
from ZODB.POSException import POSKeyError
from ZODB.utils import oid_repr, p64, readable_tid_repr, tid_repr

from ...cli.zodb_ids import exact_tid, first_tid, last_tid, oid

TID = 0x040c8a3f1b2d5e00


@pytest.mark.parametrize('number', [0, 0x27, 0x5c, 0x62, 0xf0d, 0x1234, 0x2922ff])
def test_oids(number: int) -> None:
    for text in (oid_repr(p64(number)), repr(p64(number)), repr(p64(number))[1:], str(number),
                 'ZODB.POSException.POSKeyError: %s' % POSKeyError(p64(number)),
                 'oid=%016x' % number, '%016x' % number, 'oid %#x,' % number, ' %#XL\n' % number):
        assert oid(text) == number, text


def test_a_shell_has_removed_the_quotes() -> None:
    assert oid(r'b\x00\x00\x00\x00\x00\x00\x0f\r') == 0xf0d


@pytest.mark.parametrize('text', [tid_repr(p64(TID)), readable_tid_repr(p64(TID)), repr(p64(TID)),
                                  'tid=%016x' % TID, 'tid:%d' % TID, 'BAyKPxstXgA='])
def test_tids(text: str) -> None:
    assert exact_tid(text) == first_tid(text) == last_tid(text) == TID


def test_a_time_includes_its_second() -> None:
    assert first_tid('2026-12-31 14:30:59.99') < last_tid('2026-12-31 14:30:59') < first_tid(
        '2026-12-31 14:31')


@pytest.mark.parametrize('text', ['', 'f0d', '-1', '0x', '0xf0g', r"b'\x00'", '0x' + 'f' * 16, 'é',
                                  r'\N', '2026-12-31'])
def test_others_are_refused(text: str) -> None:
    for parse in oid, exact_tid:
        with pytest.raises(ArgumentTypeError):
            parse(text)
