"""The primary learns of clients that reach only the other masters."""
from typing import Any

import pytest

from neo.protocol.limits import CONNECT_TIMEOUT, WATCH_INTERVAL
from neo.protocol.packets import ClientRedirected
from neo.protocol.types import NodeKind

from .test_hand_over import primary
from .test_masters import SECOND, Masters, Store

IDENTITY = b'i' * 16


def keeps_coming(talk: Any, kind: NodeKind) -> None:
    for _ in range(2):
        talk.arrive(kind, IDENTITY, name='app').leave()
        talk.now += CONNECT_TIMEOUT


@pytest.mark.parametrize('kind', [NodeKind.CLIENT, NodeKind.ADMIN])
def test_only_a_client_is_reported_to_the_primary(kind: NodeKind) -> None:
    talk = Masters(Store())
    leader = talk.caller(SECOND)
    talk.reign(leader)
    keeps_coming(talk, kind)
    assert leader.hears(ClientRedirected) == (kind == NodeKind.CLIENT)


def test_nobody_is_told_while_there_is_no_primary() -> None:
    talk = Masters(Store())
    keeps_coming(talk, NodeKind.CLIENT)
    assert not any(party.hears(ClientRedirected) for party in talk.parties.values())


@pytest.mark.parametrize('kind', [NodeKind.CLIENT, NodeKind.ADMIN])
def test_the_report_is_void_once_that_client_has_arrived(kind: NodeKind) -> None:
    talk, _, second, _ = primary()
    second.say(ClientRedirected(IDENTITY, 'app', None))
    talk.arrive(kind, IDENTITY)
    talk.wait(WATCH_INTERVAL)
    assert any('unreachable at' in line for line in talk.logged) == (kind != NodeKind.CLIENT)
