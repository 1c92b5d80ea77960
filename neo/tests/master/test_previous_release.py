"""A primary tells nodes of NEO 2.9 truthfully whether a storage may stop."""
import pytest

from neo.protocol.packets import PrepareStop, SetBypassSlow

from .machines import Machines


def catching_up(*others: int) -> Machines:
    """The bypass of S1 has ended, and the storages with these indexes are gone."""
    site = Machines()
    site.bypass_s1()
    site.hold_replication(0)
    site.order(SetBypassSlow(False))
    for index in others:
        site.storages[index].leave()
    site.run(1)
    return site


@pytest.mark.parametrize('stopping, must_wait', [('S2', False), ('S2 S3', True),
                                                 ('S1 S2 S3', False)])
def test_only_the_last_readable_copy_waits_for_a_bypassed_one(stopping: str,
                                                              must_wait: bool) -> None:
    obstacle = catching_up().order(PrepareStop(tuple(stopping.split()))).obstacle
    assert ('was bypassed, and has not caught up' in obstacle) if must_wait else not obstacle


def test_a_storage_asks_for_itself_until_the_bypassed_one_has_caught_up() -> None:
    site = catching_up(2)
    assert site.ask(site.storages[1], PrepareStop(())).obstacle.startswith('S1')
    site.resume()
    site.run(11)
    assert not site.ask(site.storages[1], PrepareStop(())).obstacle


def test_no_stop_waits_for_a_storage_that_is_away() -> None:
    assert not catching_up(0).order(PrepareStop(('S2', 'S3'))).obstacle


def test_a_primary_that_is_recovering_cannot_tell() -> None:
    site = Machines()
    site.talk.node.begin_again('a test')
    assert 'RECOVERING' in site.refusal(site.admin, PrepareStop(('S2',)))
