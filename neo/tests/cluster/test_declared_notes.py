"""The declared notes are stored as NEO 2.8 stores them."""
from typing import Any

import pytest

from neo.cluster.notes.declared import ALL, DIRECTORIES, IN_PLACE, Holder
from neo.cluster.notes.layout import Content
from neo.protocol.limits import MAX_NOTES

TID, LATER, TIME = 233957291069239181, 233963475891580654, 1750000005
TIMELINE, CLUSTER = '033f2eeaaab47f3f014e454f7bd5d47e', '73' * 16

# What NEO 2.8 stores under each name, and what one such record means to it.
HOLDER = (177, TID, TIME), ('2.3',), dict(key=177, tid=TID, time=TIME, release='2.3')
TIMELINE_TID = (TID,), (TIMELINE,), dict(timeline=TIMELINE, tid=TID)
FAILURE = (TIME,), ('/weekly',), dict(path='/weekly', time=TIME)
STOPWATCH = (8, 61), (), dict(key=8, seconds=61)
FLAG = (1,), (), dict(is_set=True)
PASS = ((TIME, LATER, TIME + 9, 0, TID, 6, 300, 900, 1, 2, 4), (),
        dict(began=TIME, last=LATER, ended=TIME + 9, metadata=False, tid=TID, oid=6, read=300,
             size=900, bitmaps=(1, 2, 4)))
NEO_2_8: dict[str, tuple[tuple[int, ...], tuple[str, ...], dict[str, Any]]] = {
    'alerts': ((77, TIME, 3, 1, 0), ('S2', 'down', 'S2 is down'),
               dict(destination=77, subject='S2', kind='down', text='S2 is down', time=TIME,
                    times=3, is_open=True, needs_check=False)),
    'backup timeline': TIMELINE_TID,
    'bypass times': ((21, 0, 1), ('S2',), dict(storage='S2', aside=21, healthy=0, is_aside=True)),
    'bypass-slow': FLAG,
    'bypassed storages': ((15,), ('S2',), dict(storage='S2', quiet=15)),
    'check': PASS,
    'checked': PASS,
    'checked backups': ((), ('/weekly',), dict(path='/weekly')),
    'chosen pack-gc': FLAG,
    'mounted database': ((), ('archive',), dict(name='archive')),
    'chosen policies': ((), ('keep-history',), dict(name='keep-history')),
    'clean cuts': ((), (TIMELINE,), dict(timeline=TIMELINE)),
    'collection': ((TIME, 10, 900, 2, 4499, 86399, 1), (),
                   dict(time=TIME, objects=10, bytes=900, spared=2, candidates=4499, age=86399,
                        is_unfinished=True)),
    'deletion progress': ((61500, 4), ('00' * 8,),
                          dict(bucket='00' * 8, milliseconds=61500, pinned=4)),
    'directories': HOLDER,
    'diverged backups': FAILURE,
    'drill of standby': ((1869573999,), ('other',), dict(key=1869573999, cluster='other')),
    'failed backup check': FAILURE,
    'first copy': ((TID,), (), dict(tid=TID)),
    'followed promotion': ((54472426,), (), dict(key=54472426)),
    'imported': TIMELINE_TID,
    'imported before commits': TIMELINE_TID,
    'in place': ((3, 5, 2, 8, 9, 1000, 1), (TIMELINE, '/backup', '/other'),
                 dict(timeline=TIMELINE, location='/backup', branch=3, tid=5,
                      undo_location='/other', undo_branch=2, undo_tid=8, newest=9, reported=1000,
                      copies=True)),
    'incomplete promotion': FLAG,
    'maintenance': STOPWATCH,
    'migration': TIMELINE_TID,
    'one-off directories': HOLDER,
    'rebuild': STOPWATCH,
    'registry': ((1, 177, TID, TIME), ('db1:/backup', 'pin'),
                 dict(kind=1, key=177, copied=TID, contact=TIME, name='db1:/backup', pin='pin')),
    'released backup': ((TID, TIME), (), dict(tid=TID, time=TIME)),
    'restore': ((1, 2), (), dict(numbers=(1, 2))),
    'restore ends': ((LATER, TID, 1), (TIMELINE, CLUSTER),
                     dict(timeline=TIMELINE, source=CLUSTER, time=LATER, last=TID,
                          is_committed=True)),
    'restored from': ((1, 7, 5), (TIMELINE, CLUSTER),
                      dict(timeline=TIMELINE, cluster_id=CLUSTER, branch=1, began=7, point=5)),
    'roster': ((20001,), ('S1', 'disk1', 'db1', 'rack1', '10.0.0.1'),
               dict(id='S1', name='disk1', host='db1', port=20001, label='rack1',
                    source='10.0.0.1')),
    'scheduled pack': ((TID, LATER), (), dict(tid=TID, collected=LATER)),
    'slow clock': ((TID, TIME), (), dict(tid=TID, ended=TIME)),
    'slow primaries': ((TIME,), ('M1',), dict(master='M1', time=TIME)),
    'staging': ((TIME,), (TIMELINE, '/backup'),
                dict(timeline=TIMELINE, source='/backup', time=TIME)),
    'standbys': HOLDER,
    'usual delays': ((2189,), ('S1',), dict(storage='S1', microseconds=2189)),
    'waiting pack': ((TID, TIME), (), dict(tid=TID, time=TIME)),
}


@pytest.mark.parametrize('name', NEO_2_8)
def test_a_note_is_stored_as_by_neo_2_8(name: str) -> None:
    numbers, texts, fields = NEO_2_8[name]
    note = ALL[name]
    (record,) = note.decode(Content(numbers, texts))
    assert record._asdict() == fields
    stored = note.encode([record])
    assert stored == (numbers, texts)
    assert all(type(number) is int for number in stored.numbers)    # msgpack stores True otherwise


def test_records_follow_each_other_and_an_incomplete_one_is_ignored() -> None:
    numbers, texts, _ = NEO_2_8['in place']
    records = IN_PLACE.decode(Content(numbers * 2 + (1,), texts * 3))
    assert IN_PLACE.encode(records) == (numbers * 2, texts * 2)
    assert IN_PLACE.decode(Content(numbers, texts[:2])) == []


def test_a_text_that_neo_2_2_has_dropped_gets_its_default() -> None:
    assert DIRECTORIES.decode(Content((1, 2, 3, 4, 5, 6))) == [Holder(1, 2, 3, ''),
                                                               Holder(4, 5, 6, '')]


def test_two_notes_keep_applications_out() -> None:
    assert {name for name, note in ALL.items() if note.keeps_applications_out} == {
        'earlier backup', 'in place', 'staging'}


def test_the_notes_leave_room_for_those_of_a_later_release() -> None:
    assert len(ALL) <= MAX_NOTES - 8
