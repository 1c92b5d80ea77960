"""Which of several masters a storage follows, and what it says of that to the others."""
import pytest

from neo.protocol.limits import CANDIDATE_TIME
from neo.protocol.packets import (Canvass, ClusterStateChanged, ConfirmTerm, Error, FindLast,
                                  MastersKnown, RequestTerm, WriteTable)
from neo.protocol.types import ClusterState, ErrorCode

from .script import CANDIDATE, CLUSTER_ID, HISTORY, MASTER_ADDRESS, PARTITIONS, Script, table

OTHER = '127.0.0.1', 10001


@pytest.fixture
def script():
    """It has joined two, and has promised its term to one of them."""
    script = Script(masters=(MASTER_ADDRESS, OTHER))
    script.first, script.second = script.join(), script.join(address=OTHER)
    assert script.first.ask(RequestTerm(1, CANDIDATE)).granted
    return script


def led(master):
    return master.ask(Canvass()).led


def test_a_candidate_that_does_not_get_on_is_in_nobody_s_way(script):
    assert led(script.second) and not led(script.first)
    script.wait(CANDIDATE_TIME + 1)
    assert not led(script.second)


def test_a_primary_is_as_long_as_it_is_there(script):
    assert script.first.ask(WriteTable(
        CLUSTER_ID, HISTORY, PARTITIONS, table(),
        [('S1', script.node.identity, '', None, True, '', 0)])).key == (1, 1)
    script.wait(10 * CANDIDATE_TIME)
    assert led(script.second)
    script.first.leave()
    assert not led(script.second)


def test_only_the_master_that_it_follows_may_prepare_a_truncation(script):
    assert script.second.ask(FindLast(5)).error == ErrorCode.REFUSED


def test_one_that_recovers_is_none(script):
    script.first.say(ClusterStateChanged(ClusterState.RECOVERING, 'test'))
    assert not led(script.second)


def test_who_is_promised_a_higher_term_is_followed(script):
    assert script.second.ask(RequestTerm(2, b'o' * 16)).granted
    assert not script.first.open and not led(script.second)
    assert script.second.ask(ConfirmTerm(2)).confirmed
    assert not script.second.ask(ConfirmTerm(1)).confirmed


@pytest.mark.parametrize('led', [True, False])
def test_a_stranger_in_the_place_of_one_of_them(script, led):
    """Who has served the cluster is not stopped by it: the others may be right."""
    if led:
        assert script.first.ask(WriteTable(
            CLUSTER_ID, HISTORY, PARTITIONS, table(),
            [('S1', script.node.identity, '', None, True, '', 0)])).key == (1, 1)
    script.second.leave()
    script.first.leave()
    stranger = script.master(OTHER)
    stranger.say(Error(ErrorCode.ANOTHER_CLUSTER, 'this one is called other'), 1)
    assert (script.exit is None) == led
    if led:
        assert any('this one is called other' in line for line in script.logged)
        script.join()


# -- masters that it was not given --------------------------------------------------------------
def test_it_joins_those_of_which_it_is_told():
    script = Script()
    first = script.join()
    script.connecting.clear()
    first.say(MastersKnown((MASTER_ADDRESS, OTHER), MASTER_ADDRESS, None))
    assert script.connecting == [OTHER]
    script.connecting.clear()
    second = script.join(address=OTHER)
    second.say(MastersKnown((MASTER_ADDRESS, OTHER), OTHER, None))
    assert not script.connecting and first.open and second.open


def test_a_new_master_that_lists_only_itself_is_corrected_before_the_table_is_in_force():
    script = Script()
    primary = script.join()
    assert primary.ask(RequestTerm(1, CANDIDATE)).granted
    primary.ask(WriteTable(CLUSTER_ID, HISTORY, PARTITIONS, table(),
                           [('S1', script.node.identity, '', None, True, '', 0)]))
    agreed = (1, 2), (('M1', MASTER_ADDRESS), ('M2', OTHER))
    primary.say(MastersKnown((MASTER_ADDRESS, OTHER), MASTER_ADDRESS, MASTER_ADDRESS, agreed))
    assert not script.join(address=OTHER).open
    assert primary.open


def test_an_outdated_master_is_corrected_although_the_candidate_lacks_the_list():
    third = '127.0.0.1', 10002
    script = Script(masters=(MASTER_ADDRESS, OTHER, third))
    primary, candidate = script.join(), script.join(address=OTHER)
    listed = ('M1', MASTER_ADDRESS), ('M2', OTHER), ('M3', third)
    script.recover(primary, cells=table()._replace(listed=listed))
    primary.leave()
    assert candidate.ask(RequestTerm(2, CANDIDATE)).granted
    assert not script.join(address=third).open


def test_a_storage_without_a_cluster_corrects_no_master():
    script = Script()
    primary = script.join()
    assert primary.ask(RequestTerm(1, CANDIDATE)).granted
    agreed = (1, 2), (('M1', MASTER_ADDRESS), ('M2', OTHER))
    primary.say(MastersKnown((MASTER_ADDRESS, OTHER), MASTER_ADDRESS, MASTER_ADDRESS, agreed))
    assert script.join(address=OTHER).open


def test_one_master_by_two_names_is_joined_once():
    named, third = ('localhost', 10000), ('127.0.0.1', 10002)
    script = Script(masters=(named, OTHER))
    everybody = MASTER_ADDRESS, OTHER, third
    second = script.join(address=OTHER)
    script.connecting.clear()
    second.say(MastersKnown(everybody, OTHER, None))
    assert script.connecting == [MASTER_ADDRESS, third]
    first = script.join()
    again = script.master(named)
    again.say(MastersKnown(everybody, MASTER_ADDRESS, None))
    assert first.open and not again.open
    assert [link.seek.address for link in script.node.masters.links] == [
        OTHER, MASTER_ADDRESS, third]
