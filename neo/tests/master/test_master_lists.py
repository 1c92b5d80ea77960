"""Whose report of the list of masters a master believes."""
from typing import Any

import pytest

from neo.cluster.nodes import events, roles
from neo.protocol.packets import DescribeMaster, Error, Identify, MasterListKnown
from neo.protocol.types import Address, ErrorCode, Listed, MasterList, TableKey

from .test_masters import ADDRESSES, MASTER, SECOND, Masters, Store

NEW = Address('10.1.0.4', 10000)
CLUSTER_ID = b'c' * 16


def report(term: int, *addresses: Address, cluster_id: bytes = CLUSTER_ID) -> MasterListKnown:
    return MasterListKnown(cluster_id, MasterList(TableKey(term, 1), tuple(
        Listed('M%d' % number, address) for number, address in enumerate(addresses, 1))))


def unlisted(talk: Any, **options: Any) -> Any:
    caller = talk.arrive(MASTER, address=NEW, **options)
    assert caller.take(Error)
    return caller


@pytest.mark.parametrize('role', [roles.MASTER, roles.NODE, roles.STORAGE, roles.ADMIN,
                                  roles.OPERATOR, roles.CLIENT])
def test_only_a_masters_certificate_may_speak_after_a_refusal(role: str) -> None:
    talk = Masters(Store())
    unlisted(talk, role=role).say(report(5, *ADDRESSES, NEW))
    asker = unlisted(talk, role=role) if NEW not in talk.node.fellows.listed else None
    assert (asker is None) == (role in (roles.MASTER, roles.NODE))
    if asker is not None:
        asker.say(DescribeMaster())
        assert asker.hears(Error) and not asker.hears(DescribeMaster.Answer)


def test_older_foreign_and_invalid_lists_are_ignored() -> None:
    talk = Masters(Store())
    caller = unlisted(talk)
    caller.say(report(5, *ADDRESSES[:2]))
    for packet in (report(4, *ADDRESSES), report(6, SECOND, SECOND),
                   report(6, *ADDRESSES, cluster_id=b'x' * 16)):
        caller.say(packet)
        assert talk.node.fellows.listed == tuple(ADDRESSES[:2])


def test_a_master_that_follows_a_primary_believes_only_that_one() -> None:
    talk = Masters(Store())
    primary = talk.caller(SECOND)
    talk.reign(primary)
    unlisted(talk).say(report(9, NEW))
    assert talk.node.fellows.listed == tuple(ADDRESSES)
    primary.say(report(9, *ADDRESSES, NEW))
    assert NEW in talk.node.fellows.listed and NEW in talk.connecting


def test_a_master_that_reports_its_own_removal_is_not_called_again() -> None:
    talk = Masters(Store())
    talk.connecting.clear()
    removed = talk.fellows[SECOND]
    removed.leave()
    talk.wait(1)
    talk.connecting.remove(SECOND)
    removed.open = True
    talk.step(events.Connected(removed.connection, SECOND))
    removed.say(Error(ErrorCode.REFUSED, 'the lists differ'), removed.take(Identify)[1])
    remaining = ADDRESSES[0], ADDRESSES[2]
    removed.reply(DescribeMaster, removed.identity, True, SECOND, CLUSTER_ID,
                  report(5, *remaining).agreed, remaining, False, ())
    assert talk.node.fellows.listed == remaining
    talk.wait(10)
    assert SECOND not in talk.connecting
