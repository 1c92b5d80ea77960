"""Single records are broken, and found by checks or by clients."""
import pytest

from neo.master.serving.checks.comparison import TOO_MANY
from neo.protocol.packets import Digest, FoundBroken, WriteTable
from neo.protocol.types import RecordPosition

from .checked import GOOD, Checked
from .conversation import write_all


def mends(desk, seconds, *numbers):
    """S2, or these, mend the record behind (3, 1) for so long."""
    end = desk.talk.now + seconds
    while True:
        whole = desk.talk.now >= end
        for number, storage in enumerate(desk.storages):
            packet, request_id = desk.asked(number)
            assert packet.start == (3, 1) and not packet.metadata
            broken = number in (numbers or (1,)) and not whole
            storage.say(Digest.Answer(GOOD, 1, broken, RecordPosition(3, 2), broken), request_id)
        if whole or not desk.talk.node.serving.checking.current or (
                desk.talk.node.serving.checking.current.start == (3, 2)):
            return


@pytest.mark.parametrize('seconds', [1, 60])
def test_a_check_waits_for_who_mends_a_record_but_not_for_ever(seconds):
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, GOOD)
    desk.answer(GOOD, GOOD, upto=RecordPosition(3, 1))
    since = desk.talk.now
    mends(desk, seconds)
    assert min(seconds, 5) <= desk.talk.now - since < min(seconds, 5) + 2
    assert desk.answer(GOOD, GOOD).start == (3, 2)
    assert desk.talk.logged[-1].endswith('1 copy was wrong or in doubt (1 %s)' % (
        'repaired' if seconds == 1 else 'unresolved'))
    assert not desk.storages[0].hears(WriteTable) and desk.condition(1) == ''


@pytest.mark.parametrize('storages', [1, 2])
def test_what_is_broken_in_all_copies_is_no_question_of_who_is_right(storages):
    """The other ones may be away.  The storages name the record, and mend it when they are back."""
    desk = Checked(storages)
    desk.check((1, None))
    desk.answer(GOOD, GOOD)
    desk.answer(GOOD, GOOD, upto=RecordPosition(3, 1))
    mends(desk, 60, *range(storages))
    desk.answer(GOOD, GOOD)
    assert 'has finished: %d cop' % storages in desk.talk.logged[-1]
    assert 'wrong or in doubt (%d unresolved)' % storages in desk.talk.logged[-1]
    assert not any('the correct one is unknown' in line for line in desk.talk.logged)
    assert [desk.condition(number) for number in range(storages)] == [''] * storages


def test_a_copy_with_very_many_broken_records_is_made_anew():
    desk = Checked()
    desk.check((1, None))
    desk.answer(GOOD, GOOD)
    for tid in range(1, TOO_MANY + 2):
        for broken in (True, False)[:1 + (tid <= TOO_MANY)]:    # it is mended at once
            for number, storage in enumerate(desk.storages):
                _, request_id = desk.asked(number)
                storage.say(Digest.Answer(GOOD, 1, number == 1 and broken, RecordPosition(tid, 1),
                                          number == 1 and broken), request_id)
    desk.answer(GOOD, GOOD)
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 UC']


def test_what_a_client_finds_broken_is_compared_and_made_anew():
    desk = Checked()
    desk.client.say(FoundBroken(3, desk.told, 'S2'))
    assert 'clients have found 1 corrupt record here' in desk.condition(1)
    end = RecordPosition(desk.told + 1, None)
    assert desk.answer(GOOD, GOOD) == Digest(1, True, RecordPosition(desk.told, None), end)
    desk.answer(GOOD, None, upto=RecordPosition(desk.told, 3))
    desk.answer(GOOD, GOOD)
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 UC']
    desk.tick()
    write_all(*desk.storages)
    assert desk.letters() == ['S1 UU', 'S2 UO'] and desk.condition(1) == ''


def test_what_a_client_finds_without_another_copy_is_only_told():
    desk = Checked(1)
    desk.client.say(FoundBroken(3, desk.told, 'S1'))
    desk.tick()
    assert not desk.storages[0].hears(Digest) and 'corrupt' in desk.condition(0)
