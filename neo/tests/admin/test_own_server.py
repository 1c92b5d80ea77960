"""What the admin node of a neoserver tells the other members, and a rolling update."""
from typing import Any

import pytest

from ...admin.own_server import OwnServer, why_not_up_to_date
from ...cluster.nodes import events
from ...protocol.packets import (ClusterStateChanged, DescribeIds, DescribeServer, Error, Identify,
                                 OrderServer)
from ...protocol.types import (Address, ClusterState, ErrorCode, NodeState, Reach, Refusal,
                               RefusalCause, ServerOrder)
from ...protocol.versions import NEO_2_9
from ..cluster.test_health import described
from ..server.test_membership import EMPTY
from .test_node import MASTER, MASTER_ADDRESS, World

SITE, OTHER = b'c' * 16, b'o' * 16      # the primary of a World has the first


def with_server(cluster_id: bytes | None, orders: list[ServerOrder]) -> Any:
    world = World()
    world.admin.has_page = True
    world.admin.server = OwnServer(orders.append, cluster_id, EMPTY._replace(cluster_id=cluster_id))
    return world


def tell_refusal(world: Any, refusal: Refusal | None) -> None:
    asked, = [sent for sent in world.sent(MASTER) if type(sent.packet) is DescribeIds]
    answer = DescribeIds.Answer(SITE, 1, 1, (), ())
    answer.refusal = refusal
    world.hear(MASTER, answer, asked.request_id)


# -- the other members ----------------------------------------------------------------------------
@pytest.mark.parametrize('refusal', [None, Refusal(RefusalCause.UNKNOWN, 'it is outdated')])
@pytest.mark.parametrize('cluster_id', [SITE, None])
def test_only_the_cluster_of_the_volume_counts_as_running_and_admitting(
        cluster_id: bytes | None, refusal: Refusal | None) -> None:
    world = with_server(cluster_id, [])
    world.join()
    world.admin.primary.version = NEO_2_9
    tell_refusal(world, refusal)
    world.come()
    answer = world.ask(DescribeServer())
    assert answer.is_running == (cluster_id == SITE)
    assert answer.admits == (cluster_id == SITE and refusal is None)

    world.hear(MASTER, ClusterStateChanged(ClusterState.RECOVERING, 'waiting for S1'))
    answer = world.ask(DescribeServer())
    assert not answer.is_running and not answer.admits


def test_it_passes_over_the_master_of_another_cluster() -> None:
    world = with_server(OTHER, [])
    world.step(events.Connected(MASTER, MASTER_ADDRESS))
    identify, = world.sent(MASTER)
    world.hear(MASTER, Identify.Answer('M1', 'A3', SITE, b'h' * 16, 5, 0, 9, 1),
               identify.request_id)
    assert world.admin.primary is None and 'another cluster' in world.admin.why()


def test_an_order_holds_only_for_the_cluster_that_was_checked() -> None:
    orders: list[ServerOrder] = []
    world = with_server(SITE, orders)
    world.come()
    for checked in OTHER, None:
        assert 'has changed' in world.ask(OrderServer(ServerOrder.SET_ASIDE, checked)).message
    assert not orders
    assert type(world.ask(OrderServer(ServerOrder.SET_ASIDE, SITE))) is OrderServer.Answer
    assert orders == [ServerOrder.SET_ASIDE]


def test_without_the_state_of_a_server_it_does_not_pass_for_an_empty_one() -> None:
    world = with_server(SITE, [])
    world.come()
    world.admin.server.state = None
    assert world.ask(DescribeServer()).error == ErrorCode.NOT_READY
    world.admin.server = None
    assert type(world.ask(DescribeServer())) is Error


# -- readiness ------------------------------------------------------------------------------------
def trio(**options: Any) -> Any:
    """A3, M3 and S3 run on the host db3, and so on.  The client C7 has no address."""
    description = described(admins='A1 A2 A3', **options)
    for id in [node.id for node in description.nodes if node.id != 'C7']:
        change(description, id, address=Address('db' + id[1:], 10000))
    return description


def change(description: Any, id: str, **fields: Any) -> None:
    description.nodes = tuple(node._replace(**fields) if node.id == id else node
                              for node in description.nodes)


@pytest.mark.parametrize('options, why', [
    ({}, None),
    ({'behind': 'S2', 'rows': 'S1 S2,S3 S1'}, None),
    ({'masters': 'M1', 'rows': 'S1'}, None),            # a newcomer
    ({'behind': 'S3'}, 'S3 is catching up'),
    ({'down': 'M3'}, 'has not joined'),
    ({'down': 'S3'}, 'no copies yet'),
    ({'state': ClusterState.RECOVERING}, 'the cluster is RECOVERING')])
def test_when_an_update_may_go_on(options: dict[str, Any], why: str | None) -> None:
    found = why_not_up_to_date(trio(**options), 'db3')
    assert found is None if why is None else found is not None and why in found


def test_a_lost_master_at_the_same_address_does_not_delay_an_update() -> None:
    description = trio(masters='M1 M2 M3 M4', down='M4')
    change(description, 'M4', address=Address('db3', 10000))
    assert why_not_up_to_date(description, 'db3') is None


def test_an_update_waits_for_the_vote_of_a_running_master() -> None:
    description = trio()
    description.table = trio(masters='M1 M2').table
    assert 'has not joined' in str(why_not_up_to_date(description, 'db3'))


@pytest.mark.parametrize('state', [NodeState.PENDING, NodeState.RUNNING])
def test_an_update_waits_for_a_storage_without_copies(state: NodeState) -> None:
    description = trio()
    description.table = trio(rows='S1 S2,S2 S1,S1 S2').table
    change(description, 'S3', state=state)
    assert why_not_up_to_date(description, 'db3') == 'this server has no copies yet'


def test_an_update_waits_until_the_storage_can_be_reached() -> None:
    description = trio()
    change(description, 'S3', reach=Reach.PARTIAL, condition='unreachable')
    assert why_not_up_to_date(description, 'db3') == 'S3: unreachable'
