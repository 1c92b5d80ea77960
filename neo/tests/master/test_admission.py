"""Whom a master admits, whom it sends to another master, and whom it refuses for good."""
from typing import Any

import pytest

from neo.protocol.packets import Error, MastersKnown, RequestTerm, Settle, TableInForce, WriteTable
from neo.protocol.types import ClusterState, ErrorCode, NodeKind, TableKey

from .conversation import Conversation, grant, refusal, running, write_all
from .test_masters import MEMBERS, SECOND, TABLE, THIRD, Masters, Store, canvassed

OURS = {'cluster_id': b'c' * 16, 'history': b'h' * 16}
FOREIGN = {'cluster_id': b'x' * 16, 'history': b'y' * 16}
APPLICANTS = pytest.mark.parametrize('kind', [NodeKind.ADMIN, NodeKind.CLIENT])


def secondary() -> Any:
    talk = Masters(Store())
    leader = talk.caller(SECOND)
    talk.reign(leader)
    leader.say(TableInForce(TableKey(5, 8)))
    return talk


def candidate() -> Any:
    """`(talk, storages)`: the master has asked for a term."""
    talk = Masters()
    storages = talk.two_storages()
    talk.wait(.5)
    canvassed(*storages, *talk.fellows.values())
    assert talk.node.leads
    return talk, storages


def primary() -> Any:
    talk, storages = candidate()
    for storage in storages:
        grant(storage, TABLE, MEMBERS)
    write_all(*storages)
    for storage in storages:
        storage.reply(Settle, 0)
    write_all(*storages)
    assert talk.node.phase == ClusterState.RUNNING
    return talk


def test_neoctl_is_sent_to_an_admin_node() -> None:
    assert 'served by an admin node' in running()[0].arrive(NodeKind.CTL).take(Error)[0].message


def test_a_client_learns_the_number_of_partitions() -> None:
    assert running(partitions=3)[0].client().welcome.partitions == 3


@APPLICANTS
def test_a_secondary_names_the_primary(kind: Any) -> None:
    peer = secondary().arrive(kind, **OURS)
    assert peer.take(MastersKnown)[0].primary == SECOND
    assert refusal(peer) == ErrorCode.NOT_READY and peer.id is None


def test_the_masters_are_named_neither_to_masters_nor_to_other_clusters() -> None:
    talk = secondary()
    assert not talk.caller(THIRD).hears(MastersKnown)
    assert not talk.client(**FOREIGN).hears(MastersKnown)


@APPLICANTS
@pytest.mark.parametrize('led', [True, False])
def test_nobody_waits_at_a_master_that_is_cut_off_from_the_primary(kind: Any, led: bool) -> None:
    talk = Masters()
    storages = talk.two_storages()
    talk.wait(.5)
    assert not talk.arrive(kind).hears(Error)
    canvassed(*storages, *talk.fellows.values(), led=led)
    assert talk.arrive(kind).hears(Error) == led


def test_a_master_that_takes_over_or_stops_admits_admin_nodes_whatever_it_has_heard_before(
        ) -> None:
    leading, stopping = candidate()[0], Masters()
    stopping.node.status.change(ClusterState.STOPPING)
    for talk in leading, stopping:
        talk.node.election.elsewhere = True
        assert talk.admin().id


def test_only_the_primary_refuses_a_storage_for_good() -> None:
    """A secondary may not have heard of the history that the storage has."""
    unknown = {**OURS, 'history': b'z' * 16}
    assert refusal(primary().storage(**unknown)) == ErrorCode.ANOTHER_CLUSTER
    assert refusal(running()[0].storage(address=None)) == ErrorCode.REFUSED
    assert secondary().storage(identity=b'\1' * 16, id='S1', **unknown).id == 'S1'


def test_a_secondary_keeps_its_cluster_when_a_storage_of_another_one_arrives() -> None:
    talk = secondary()
    assert refusal(talk.storage(**FOREIGN)) == ErrorCode.NOT_READY
    assert talk.node.cluster.id == OURS['cluster_id']
    assert talk.storage(identity=b'\1' * 16, id='S1', **OURS).id == 'S1'


def test_a_single_master_refuses_an_unknown_history_while_it_recovers() -> None:
    talk, (first, _) = running(2)
    first.leave()
    assert not talk.node.serves
    assert refusal(talk.storage(identity=first.identity, id=first.id, history=b'z' * 16,
                                cluster_id=talk.node.cluster.id)) == ErrorCode.ANOTHER_CLUSTER


def test_a_cluster_that_has_run_is_not_given_up_when_its_storages_are_away() -> None:
    talk, (storage,) = running()
    ours = talk.node.cluster.id
    storage.leave()
    assert refusal(talk.storage(**FOREIGN)) == ErrorCode.ANOTHER_CLUSTER
    assert talk.node.cluster.id == ours


def test_the_creation_of_a_cluster_starts_over_when_a_storage_with_data_arrives() -> None:
    talk = Conversation(autostart=1)
    empty = talk.storage()
    grant(empty)
    assert empty.hears(WriteTable)
    term = talk.node.term
    talk.storage(identity=b'\2' * 16, id='S2', **OURS)
    talk.wait(1)
    assert talk.node.cluster.id == OURS['cluster_id']
    assert not empty.open or empty.last(RequestTerm)[0].term > term


def test_a_later_storage_does_not_change_the_history_of_the_cluster() -> None:
    talk = Conversation()
    talk.storage(identity=b'\1' * 16, id='S1', **OURS)
    assert talk.storage(identity=b'\2' * 16, id='S2', **{**OURS, 'history': b'z' * 16}).id
    assert talk.node.cluster.history == OURS['history']


def test_a_master_that_knows_no_cluster_yet_takes_none_for_another_one() -> None:
    assert Masters().client(**OURS).hears(MastersKnown)


def test_a_client_of_an_unknown_history_is_admitted() -> None:
    """It drops its cache, where a storage would have to drop its database."""
    talk, _ = running()
    assert talk.client(cluster_id=talk.node.cluster.id, history=b'z' * 16).id


def test_storages_of_two_clusters_are_logged_once() -> None:
    talk = Conversation()
    talk.storage(identity=b'\1' * 16, id='S1', **OURS)
    for _ in range(2):
        assert refusal(talk.storage(**FOREIGN)) == ErrorCode.NOT_READY
    assert sum('storages of two clusters' in line for line in talk.logged) == 1
