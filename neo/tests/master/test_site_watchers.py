"""The connections on which applications watch the role of a site."""
import pytest

from neo.cluster.nodes.roles import CLIENT, READER, WATCHER
from neo.protocol.packets import DescribeRole, ReportTakeover, Sync, TakeTtids
from neo.protocol.types import NO_SITE, Claim, ErrorCode, NodeKind, Site

from .conversation import Conversation, refusal, running


def test_a_watcher_stays_connected_while_the_cluster_does_not_run() -> None:
    watcher = Conversation().arrive(NodeKind.CLIENT, database=WATCHER)
    watcher.say(DescribeRole())
    assert refusal(watcher) == ErrorCode.NOT_READY and watcher.open


def test_a_watcher_cannot_act_as_a_client() -> None:
    talk, _ = running()
    watcher = talk.arrive(NodeKind.CLIENT, database=WATCHER)
    watcher.say(DescribeRole())
    assert watcher.take(DescribeRole.Answer)[0].site == NO_SITE
    for packet in Sync(), TakeTtids(1):
        watcher.say(packet)
        assert refusal(watcher) == ErrorCode.READ_ONLY
    assert not talk.node.members.clients and not watcher.heard


@pytest.mark.parametrize('role, fences', [(None, True), (CLIENT, True), (READER, False)])
def test_fencing_needs_write_access(role: str | None, fences: bool) -> None:
    talk, _ = running()
    watcher = talk.arrive(NodeKind.CLIENT, database=WATCHER, role=role)
    watcher.say(ReportTakeover(Claim(
        'lyon', b'l' * 16, talk.node.cluster.id, Site(1, b'p' * 16, False, 1, None))))
    assert talk.node.tables.newest.site.fenced == fences and watcher.open
