"""What the operator orders: what is done, what is written for it, and what is refused."""
import pytest

from neo.cluster.table.partition_table import PartitionTable
from neo.master.serving.commit.blocking_clients import LOOK
from neo.master.serving.copies.replication import ROUTING_GRACE
from neo.protocol.packets import (AddStorages, DropStorage, EndIdle, Error, Fill, Filled, KillNode,
                                  Leave, NodesChanged, SetReplicas, Tweak, WriteTable)
from neo.protocol.types import CellState, ClusterState, ErrorCode, NodeState

from .conversation import (Conversation, Desk, back, begin, finish, grant, grown, lock, write,
                           write_all)
from .test_blocking_clients import pass_time


# -- add ---------------------------------------------------------------------------------
def test_add_makes_a_storage_a_member_without_rows():
    desk = Desk(1)
    desk.admin.heard.clear()
    desk.newcomer(), desk.newcomer()
    assert desk.states() == {'S2': NodeState.PENDING, 'S3': NodeState.PENDING}
    assert desk.order(AddStorages(('S3',))).message == (
        'S3 belongs to the cluster now. To move partitions there: neoctl tweak')
    assert desk.states() == {'S3': NodeState.RUNNING}
    assert desk.letters() == ['S1 UUUU']
    assert desk.order(AddStorages(())).message.startswith('S2 belongs')
    assert desk.talk.node.members.added() == ['S1', 'S2', 'S3']


@pytest.mark.parametrize('end', ['ready', 'gone', 'no cluster'])
def test_who_is_only_just_coming_is_waited_for(end):
    desk = Desk(1)
    storage = desk.talk.storage()
    grant(storage)
    desk.admin.heard.clear()
    desk.admin.say(AddStorages(()))
    assert not desk.admin.hears(AddStorages.Answer) and not desk.admin.hears(Error)
    if end == 'ready':
        while any(other.hears(WriteTable) for other in [*desk.storages, storage]):
            write_all(*desk.storages, storage)
        assert desk.admin.take(AddStorages.Answer)[0].message.startswith('S2 belongs')
    else:
        (storage if end == 'gone' else desk.storages[0]).leave()
        assert desk.admin.take(Error)[0].message.startswith(
            'no storage is waiting' if end == 'gone' else 'the cluster must be RUNNING')


def test_who_was_added_gets_rows_before_it_has_written_that_table():
    """`neoctl add all; neoctl tweak`: it is no voter, so the first did not wait for it."""
    desk = Desk(1)
    desk.newcomer()
    desk.admin.say(AddStorages(()))
    write(desk.storages[0])
    assert desk.admin.take(AddStorages.Answer)
    desk.admin.say(Tweak((), True))
    assert 'Not available' not in desk.admin.take(Tweak.Answer)[0].message


def test_who_was_added_is_so_after_a_restart():
    desk = Desk(1)
    desk.newcomer()
    desk.admin.say(AddStorages(()))
    written = write(desk.storages[0])
    table, members = written.table, written.members
    other = Conversation()
    old = other.storage(identity=members[0].identity, id='S1', cluster_id=b'c' * 16,
                        history=b'h' * 16, term=1)
    grant(old, table, members)
    assert other.node.members.added() == ['S1', 'S2']


@pytest.mark.parametrize('packet, why', [
    (AddStorages(()), 'no storage is waiting to be added'),
    (AddStorages(('S1',)), 'S1 already belongs to the cluster'),
    (AddStorages(('S9',)), 'there is no storage S9: only a running storage can be added'),
    (AddStorages(('M1',)), 'there is no storage M1: only a running storage can be added')])
def test_who_can_not_be_added(packet, why):
    assert Desk(2).refusal(packet) == why


def test_one_of_several_that_can_not_be_added_is_the_end_of_all():
    desk = Desk(1)
    desk.newcomer()
    assert 'no storage S3' in desk.refusal(AddStorages(('S2', 'S3')))


# -- tweak ---------------------------------------------------------------------------------
def test_tweak_moves_rows_to_who_was_added():
    desk = Desk(1)
    desk.newcomer()
    assert desk.order(Tweak((), False)).message == 'there is nothing to change'
    desk.order(AddStorages(()))
    planned = desk.order(Tweak((), True))
    assert planned.message == (
        'S1: 2 partitions to hand over to S2; S2: 2 partitions to replicate from S1')
    assert desk.letters() == ['S1 UUUU']
    done = desk.order(Tweak((), False))
    assert done.message == planned.message
    assert PartitionTable.unpack(done.table).rows == desk.table.rows
    assert PartitionTable.unpack(planned.table).rows == desk.table.rows
    assert desk.letters() == ['S1 FFUU', 'S2 OO..']


def test_feeding_cells_go_when_others_are_filled():
    desk = Desk(1)
    newcomer = desk.newcomer()
    desk.order(AddStorages(()))
    desk.order(Tweak((), False))
    order = newcomer.take(Fill)[0]
    newcomer.say(Filled(order.rows, order.upto))
    write_all(*desk.storages)
    assert desk.letters() == ['S1 ..UU', 'S2 UU..']


def test_who_is_away_does_not_count():
    desk = Desk(2, replicas=1)
    desk.newcomer()
    desk.order(AddStorages(()))
    desk.storages[1].leave()
    write_all(desk.storages[0], desk.storages[2])
    answer = desk.order(Tweak((), False))
    assert answer.message.endswith('. Not available, and left as it is: S2')
    assert desk.letters() == ['S1 UUUU', 'S2 OOOO', 'S3 OOOO']


def test_tweak_that_can_not_keep_the_copies():
    desk = Desk(2, replicas=1)
    assert desk.refusal(Tweak(('S2',), False)) == (
        '2 copies of each partition need 2 storages, and 1 is available')
    assert desk.refusal(Tweak(('S3',), False)) == 'there is no storage S3 in the cluster'
    desk.newcomer()
    assert desk.refusal(Tweak(('S3',), True)) == (
        'S3 is waiting to be added: it does not belong to the cluster yet')


def test_a_transaction_that_was_routed_to_a_cell_that_went():
    """It has its vote there, and finishes after the table has changed: what it holds there ends."""
    desk = Desk(2, replicas=1, partitions=1)
    client = desk.talk.client()
    ttid = begin(client)
    desk.order(SetReplicas(0))
    desk.order(Tweak((), False))
    assert desk.letters() == ['S1 U', 'S2 F']
    desk.compare()
    assert desk.letters() == ['S1 U']
    finish(client, ttid, desk.storages, oids=(1,))
    for storage in desk.storages:
        lock(storage)
    assert client.take(type(client.heard[-1][0]))


# -- drop ------------------------------------------------------------------------------------
def test_drop():
    desk = Desk(2, replicas=1)
    assert desk.order(DropStorage('S2')).message == (
        'S2 does not belong to the cluster any more. Partitions 0-3 lack copies: start a new'
        ' storage, run neoctl add all, then run neoctl tweak')
    assert desk.letters() == ['S1 UUUU']
    assert desk.storages[1].take(Leave)[0].reason == 'it was dropped from the cluster'
    assert not desk.storages[1].open
    gone = [packet.removed for packet, _ in desk.admin.heard if type(packet) is NodesChanged]
    assert gone[-1] == ('S2',)
    assert desk.talk.node.phase == ClusterState.RUNNING


def test_a_drop_that_comes_too_soon():
    desk = Desk(2, replicas=1, partitions=1)
    desk.newcomer()
    desk.order(AddStorages(()))
    desk.order(Tweak(('S2',), False))
    assert desk.letters() == ['S1 U', 'S2 F', 'S3 O']
    assert 'until other storages have replicated partition 0 from it' in desk.refusal(
        DropStorage('S2'))
    desk.storages[1].leave()
    write_all(desk.storages[0], desk.storages[2])
    assert desk.order(DropStorage('S2')).message == (      # the copy is on its way
        'S2 does not belong to the cluster any more. Copies of partition 0 are not up to date yet:'
        ' see neoctl print summary')
    assert desk.letters() == ['S1 U', 'S3 O']


def test_a_drop_while_nobody_copies():
    desk = Desk(2, replicas=1, partitions=1)
    desk.newcomer()
    desk.order(AddStorages(()))
    desk.order(Tweak(('S2',), False))
    desk.order(DropStorage('S3'))
    desk.order(DropStorage('S2'))
    assert desk.letters() == ['S1 U']


def test_drop_of_who_is_away():
    desk = Desk(2, replicas=1)
    desk.storages[1].leave()
    write_all(desk.storages[0])
    desk.order(DropStorage('S2'))
    assert desk.letters() == ['S1 UUUU']
    again = back(desk.talk, desk.storages[1])
    assert desk.states()[again.id] == NodeState.PENDING


def test_a_vote_of_who_was_dropped_is_not_needed():
    desk = Desk(2, replicas=1)
    client = desk.talk.client()
    ttid = begin(client)
    desk.order(DropStorage('S2'))
    finish(client, ttid, desk.storages, oids=(1,))
    lock(desk.storages[0])
    assert not client.hears(Error)


@pytest.mark.parametrize('order', [DropStorage, KillNode])
def test_the_last_copy_is_not_given_up(order):
    why = Desk(2).refusal(order('S2'))
    assert why.startswith('S2 cannot be %s: there is no other readable copy of partitions 1, 3'
                          % {DropStorage: 'dropped', KillNode: 'killed'}[order])


def test_a_copy_of_who_is_not_there_is_none():
    desk = Desk(2, replicas=1)
    desk.storages[1].leave()
    desk.admin.heard.clear()
    desk.admin.say(DropStorage('S1'))           # before anything is in force
    assert 'no other readable copy' in desk.admin.take(Error)[0].message


# -- replicas ----------------------------------------------------------------------------------
def test_replicas():
    desk = Desk(2)
    assert desk.order(SetReplicas(1)).message == (
        'the number of replicas is now 1, it was 0. To make copies: neoctl tweak')
    assert desk.table.replicas == 1 and desk.letters() == ['S1 U.U.', 'S2 .U.U']
    assert desk.order(SetReplicas(1)).message == (
        'there is nothing to change: the number of replicas is already 1')
    desk.order(Tweak((), False))
    assert desk.letters() == ['S1 UOUO', 'S2 OUOU']
    assert desk.order(SetReplicas(0)).message.endswith('To remove copies: neoctl tweak')


@pytest.mark.parametrize('number, why', [
    (2, '2 replicas need 3 storages in the cluster, and there are 2'),
    (16, '16 replicas are too many: the maximum is 15')])
def test_too_many_replicas(number, why):
    assert Desk(2).refusal(SetReplicas(number)) == why


# -- kill --------------------------------------------------------------------------------------
def test_kill():
    desk = Desk(2, replicas=1)
    assert 'was asked to exit' in desk.order(KillNode('S2')).message
    assert desk.storages[1].hears(Leave) and not desk.storages[1].open
    assert desk.letters() == ['S1 UUUU', 'S2 OOOO']
    other = desk.talk.admin()
    desk.order(KillNode(other.id))
    assert other.hears(Leave)
    client = desk.talk.client()
    assert 'C1 was disconnected' in desk.order(KillNode('C1')).message and not client.open
    assert 'A1' in desk.order(KillNode(desk.admin.id)).message and desk.admin.hears(Leave)


@pytest.mark.parametrize('id, why', [
    ('M1', 'M1 is the primary'), ('S9', 'S9 is not running'), ('C1', 'C1 is not running')])
def test_who_is_not_killed(id, why):
    desk = Desk(2)
    assert desk.refusal(KillNode(id)).startswith(why)


# -- when the cluster does not run -----------------------------------------------------------
@pytest.mark.parametrize('packet', [
    AddStorages(()), Tweak((), False), DropStorage('S1'), SetReplicas(0)])
def test_not_while_the_cluster_does_not_run(packet):
    talk = Conversation()
    admin = talk.admin()
    admin.say(packet)
    error = admin.take(Error)[0]
    assert error.error == ErrorCode.NOT_READY
    assert error.message.startswith('the cluster must be RUNNING; it is RECOVERING: no storage is'
                                    ' connected')


def test_who_has_ordered_hears_that_the_cluster_recovers():
    desk = Desk(2)
    desk.admin.say(SetReplicas(1))
    desk.storages[1].leave()
    assert desk.talk.node.phase == ClusterState.RECOVERING
    assert 'Result unknown' in desk.admin.take(Error)[0].message
    assert not desk.admin.hears(SetReplicas.Answer)


def test_feeding_cells_are_as_good_as_others():
    desk = Desk(1)
    desk.newcomer()
    desk.order(AddStorages(()))
    desk.order(Tweak((), False))
    assert desk.table.rows[0]['S1'] == CellState.FEEDING
    assert 'partitions 0-3' in desk.refusal(DropStorage('S1'))
    assert desk.order(Tweak(('S2',), False)).message == (
        'S1: 2 partitions to keep after all; S2: 2 partitions to remove')
    assert desk.letters() == ['S1 UUUU']


# -- machines -------------------------------------------------------------------------------------
def test_copies_are_on_different_machines():
    talk = Conversation(partitions=2, replicas=1, autostart=3)
    there = [talk.storage(topology=machine) for machine in ('a', 'a', 'b')]
    for storage in there:
        grant(storage)
    written, *_ = write_all(*there)
    assert all(row[-1].storage == 'S3' and len(row) == 2 for row in written.table.rows)
    admin = talk.admin()
    nodes = admin.take(NodesChanged)[0].nodes
    assert [info.topology for info in nodes if info.id[0] == 'S'] == ['a', 'a', 'b']


def test_nobody_holds_up_what_was_only_looked_at():
    """A transaction is open that may have written to S1 and not to S2."""
    talk, client, first, second = grown()
    pass_time(talk, ROUTING_GRACE + 1)
    second.say(Filled((0,), second.take(Fill)[0].upto))
    write_all(first, second)
    admin = talk.admin()
    admin.say(Tweak(('S1',), True))
    assert 'F' in repr(PartitionTable.unpack(admin.take(Tweak.Answer)[0].table))
    pass_time(talk, 3 * LOOK)
    assert not client.hears(EndIdle)


def catching_up():
    """Of two copies one has just come back, and is not needed any more."""
    desk = Desk(partitions=1, replicas=1)
    desk.storages[1].leave()
    write_all(desk.storages[0])
    desk.storages[1] = back(desk.talk, desk.storages[1])
    desk.order(SetReplicas(0))
    assert desk.order(Tweak((), False)).message == (
        'Out-of-date copies on S2 will be removed once the remaining copies have been verified')
    assert desk.letters() == ['S1 U', 'S2 O']           # until S1 was read
    return desk


def catch_up(desk):
    order = desk.storages[1].last(Fill)[0]
    desk.storages[1].say(Filled(order.rows, order.upto))
    write_all(*desk.storages)


def test_a_cell_that_catches_up_goes_once_others_were_read():
    desk = catching_up()
    desk.compare()
    catch_up(desk)
    desk.compare()
    assert desk.letters() == ['S1 U']


def test_a_cell_that_was_to_go_is_wanted_again():
    desk = catching_up()
    desk.order(SetReplicas(1))
    desk.order(Tweak((), False))
    catch_up(desk)
    assert desk.letters() == ['S1 U', 'S2 U']


# -- an operator who leaves --------------------------------------------------------------
@pytest.mark.parametrize('committed', [True, False])
def test_nothing_is_sent_to_an_operator_who_has_left(committed: bool) -> None:
    desk = Desk(1)
    desk.newcomer()
    desk.admin.say(AddStorages(()))
    desk.admin.leave()
    desk.admin.heard.clear()
    desk.admin.open = True              # to record what the master still sends
    if committed:
        write_all(*desk.storages)
        assert not desk.talk.node.tables.pending and 'S2' in desk.talk.node.members.added()
    else:
        desk.storages[0].leave()
    assert desk.talk.node.serves == committed and not desk.admin.heard
