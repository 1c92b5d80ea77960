"""What another storage copies from here takes no more than half of the time from clients, and
what a client scans in the background no more than its share."""
import pytest

from neo.protocol.limits import FILL_BUSY
from neo.protocol.packets import ListObjects, ListRecords, NodesChanged, SumObjects, SumRecords
from neo.protocol.types import NO_PACK, Address, NodeInfo, NodeKind, NodeState
from neo.storage.replication.peers.throttle import SCAN, SEND

from .script import ROWS, TTID, Script, record


@pytest.fixture
def script():
    """C1 has committed, and S3 copies."""
    script = Script()
    script.m = script.serve()
    script.c = script.client('C1')
    script.commit(script.c, script.m, TTID, 100, record(1))
    script.m.say(NodesChanged((NodeInfo(
        'S3', NodeKind.STORAGE, Address('10.0.0.3', 1), NodeState.RUNNING, '', '', '', ''),), ()))
    script.other = script.knock('S3', kind=NodeKind.STORAGE)
    return script


def ask(script):
    return script.other.say(ListRecords(1, None, 101, ROWS, NO_PACK))


def test_a_pause_follows_each_chunk_while_a_client_is_active(script):
    assert script.other.answer_to(ask(script))
    later = ask(script)
    began, script.now = script.now, script.now + .05
    script.fire(SEND)                   # the chunk is sent: it is known how long that took
    assert script.timers[SEND] - script.now >= .05 and not script.other.answer_to(later)
    script.wait(.06)
    assert script.other.answer_to(later) and script.now - began > .1


def test_who_was_stopped_does_not_pause_for_as_long(script):
    assert script.other.answer_to(ask(script))
    script.now += 3600
    script.fire(SEND)
    later = ask(script)
    script.c.load(1)
    script.wait(FILL_BUSY)
    assert script.other.answer_to(later)


def test_who_has_waited_comes_first(script):
    ask(script)
    script.now += .05
    script.fire(SEND)
    first = ask(script)
    script.now = script.timers[SEND]    # the pause is over, and nobody has looked yet
    second = ask(script)
    script.fire(SEND)
    assert script.other.answer_to(first) and not script.other.answer_to(second)
    script.c.load(1)
    script.wait(.1)
    assert script.other.answer_to(second)


def test_without_one_there_is_none(script):
    script.c.leave()
    for _ in range(3):
        assert script.other.answer_to(ask(script))


def test_who_has_gone_is_not_answered(script):
    ask(script), ask(script)
    script.other.leave()
    script.wait(.1)
    assert SEND not in script.timers


SCANS = [ListRecords(1, None, 101, ROWS, NO_PACK, False, True), ListObjects(0, 101, ROWS, True)]


@pytest.mark.parametrize('scan', SCANS)
def test_a_scan_gets_the_background_share_while_a_client_is_active(script, scan):
    scanner = script.client('C2')
    assert scanner.answer_to(scanner.say(scan)).records
    later = scanner.say(scan)
    script.now += .05
    script.fire(SCAN)
    assert script.timers[SCAN] - script.now == pytest.approx(.1, abs=.01)       # a third
    assert not scanner.answer_to(later)
    assert script.other.answer_to(ask(script))          # who copies does not wait for it
    assert script.c.answer_to(script.c.say(ListObjects(0, 101, ROWS)))
    script.wait(.11)
    assert scanner.answer_to(later).records


@pytest.mark.parametrize('scan', SCANS)
def test_a_scan_does_not_wait_for_itself(script, scan):
    script.c.leave()
    scanner = script.client('C2')
    for _ in range(3):
        assert scanner.answer_to(scanner.say(scan)).records


@pytest.mark.parametrize('scan', [SumRecords(1, None, 101, ROWS), SumObjects(0, 101, ROWS)])
def test_sums_replace_the_records_and_get_the_background_share(script, scan):
    scanner = script.client('C2')
    answer = scanner.answer_to(scanner.say(scan))
    assert not answer.records
    assert [(it.oid, it.records, it.bytes) for it in answer.subtotals] == [
        (1, 1, len(record(1).data))]
    later = scanner.say(scan)
    script.now += .05
    script.fire(SCAN)
    assert not scanner.answer_to(later)
    script.wait(.11)
    assert scanner.answer_to(later) == answer
