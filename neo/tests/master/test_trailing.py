"""The requests to a slow storage that lags while `bypass-slow` is false.  Unlike a bypassed one, it
takes part in some commits, and its cells can become readable at any time."""
from neo.master.serving.reachability.delays import Delays
from neo.protocol import packets
from neo.protocol.packets import Fill, Filled, SetBypassSlow

from .conversation import begin, finish
from .machines import Machines


def lagging() -> tuple[Machines, Fill]:
    """Return a site whose S1 lags, and the unanswered request from before it became slow."""
    site = Machines()
    site.order(SetBypassSlow(False))
    site.commit()
    site.restart_behind(0)
    request = site.storages[0].take(Fill)[0]
    site.make_slow('S1')
    site.run(1)
    return site, request


def commit_without_s1(site: Machines) -> None:
    """Commit to partition 0 only.  The ttid decides which partition gets the metadata."""
    ttid = begin(site.client)
    if ttid % 2:
        ttid = begin(site.client)
    finish(site.client, ttid, site.storages[1:], oids=(0,))
    site.answer_all()


def test_a_cell_that_has_missed_nothing_gets_no_further_request() -> None:
    """It would become readable while the storage does not check its writes for conflicts."""
    site, first = lagging()
    slow = site.storages[0]
    site.delay(packets.Lock)
    commit_without_s1(site)
    site.run(3.5)
    assert slow.take(Fill)[0].rows == (0,)
    slow.say(Filled(first.rows, first.upto))
    site.answer_all()
    assert site.table.letters('S1') == 'OU'


def test_a_commit_that_is_missed_during_a_request_gets_the_next_one() -> None:
    site, _ = lagging()
    slow = site.storages[0]
    commit_without_s1(site)
    site.delay(packets.Lock)
    commit_without_s1(site)
    site.run(3.5)
    request = slow.take(Fill)[0]
    slow.say(Filled(request.rows, request.upto))
    site.answer_all()
    assert site.table.letters('S1') == 'OO'
    site.resume()
    site.run(3.5)
    assert site.table.letters('S1') == 'UO'


def test_a_busy_cell_gets_its_next_request_without_another_commit() -> None:
    site = lagging()[0]
    slow = site.storages[0]
    for _ in range(2):
        commit_without_s1(site)
        site.run(3.5)
    request = slow.take(Fill)[0]
    assert not slow.hears(Fill)
    slow.say(Filled(request.rows, request.upto))
    site.run(3.5)
    assert slow.hears(Fill)


def test_a_storage_that_becomes_prompt_gets_its_request_without_another_commit() -> None:
    site, _ = lagging()
    commit_without_s1(site)
    site.talk.node.delays.others['S1'] = Delays()
    site.slow.clear()
    site.run(3.5)
    assert site.storages[0].take(Fill)[0].rows == (0,)


def test_only_a_storage_with_a_readable_cell_gets_its_next_request_at_once() -> None:
    """Commits need its vote, which false conflicts in the other cell would delay."""
    site, first = lagging()
    slow = site.storages[0]
    commit_without_s1(site)
    slow.say(Filled((0,), first.upto))
    assert not slow.hears(Fill)
    site.run(3.5)
    second = slow.take(Fill)[0]
    slow.say(Filled((1,), first.upto))
    site.answer_all()
    assert site.table.letters('S1') == 'OU'
    commit_without_s1(site)
    slow.say(Filled(second.rows, second.upto))
    assert slow.take(Fill)[0].rows == (0,)


def test_a_missed_commit_is_not_requested_again_and_again_before_it_is_acknowledged() -> None:
    site, first = lagging()
    slow = site.storages[0]
    site.delay(packets.Lock)
    commit_without_s1(site)
    slow.say(Filled(first.rows, first.upto))
    assert site.tables.newest.letters('S1') == 'OU'
    assert not slow.hears(Fill)
