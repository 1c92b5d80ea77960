"""Oids and tids can be pasted from the messages of ZODB."""
import os
from argparse import ArgumentTypeError

import pytest
from ZODB.blob import LAYOUTS
from ZODB.POSException import ConflictError, POSKeyError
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


def test_until_includes_the_day_of_a_date_alone() -> None:
    assert last_tid('2026-12-31') == first_tid('2027-01-01') - 1
    assert last_tid('2026-12-31 +01:00') == first_tid('2026-12-31 23:00') - 1
    assert last_tid('2026-12-31 00:00') == first_tid('2026-12-31')


@pytest.mark.parametrize('layout', LAYOUTS)
@pytest.mark.parametrize('directory', ['', './', '/srv/my site/blobs/'])
def test_the_path_of_a_blob(layout: str, directory: str) -> None:
    path = directory + LAYOUTS[layout].getBlobFilePath(p64(0x1a2b), p64(TID))
    message = 'POSKeyError: %s' % POSKeyError('No blob file at ' + path)
    for text in path, message, os.path.dirname(path), os.path.dirname(path) + '/':
        assert oid(text) == 0x1a2b, text
    for text in path, message, os.path.basename(path):
        assert exact_tid(text) == first_tid(text) == last_tid(text) == TID, text
    with pytest.raises(ArgumentTypeError):
        exact_tid(os.path.dirname(path) + '/')


def test_the_path_of_a_cached_blob() -> None:
    path = 'cache/9f/02b/%016x.%016x.blob' % (0x1a2b, TID)
    assert (oid(path), exact_tid(path)) == (0x1a2b, TID)


def test_a_remark_may_follow() -> None:
    conflict = str(ConflictError(oid=p64(0x2a), serials=(p64(TID), p64(TID - 1))))
    for text in conflict.partition('(')[2], '0x2a (Folder)', '0x2a.', '0x2a     120 B  a.B':
        assert oid(text) == 0x2a, text
    for mark in '`}?|':
        assert oid('0x2a' + mark) == 0x2a
    assert exact_tid('%#018x 214 objects' % TID) == TID


def test_the_end_of_the_repr_of_a_persistent_object() -> None:
    ending = 'oid 0x0540 in <ZODB.Connection.Connection object at 0x7f04d63f5b50>>'
    assert oid(ending) == 0x540
    with pytest.raises(ArgumentTypeError):
        oid('0x7f04d5fbd0f0 ' + ending)


@pytest.mark.parametrize('text', [
    '0x00/…/0x01', '.../0x01', '0x1a/0x2b', 'blobs/0x00', '0x2a/junk', '%#018x.blob' % TID,
    '0x2a 0x2b', '0x2a,43', '0x2a-0x30', '0x2a..0x30', '0x2a + 1', '0x1a 2b', '0010', "'20270103'",
    'serial %#018x' % TID])
def test_what_may_be_another_oid_is_refused(text: str) -> None:
    with pytest.raises(ArgumentTypeError, match='is not an oid'):
        oid(text)


@pytest.mark.parametrize('text', ['oid 0x2a', '1797773400000000', '%#x - 1' % TID, '0x041a c49a'])
def test_what_may_be_another_tid_is_refused(text: str) -> None:
    for parse in first_tid, last_tid:
        with pytest.raises(ArgumentTypeError):
            parse(text)
