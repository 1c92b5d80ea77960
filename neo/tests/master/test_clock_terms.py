"""What becomes of a step of the clock when a term ends."""
from neo.cluster.nodes.system_clock import LASTING
from neo.protocol.packets import RequestTerm
from neo.protocol.types import RowTid

from .conversation import grant_again
from .test_clock_watch import HOUR, Site


def end_term(site: Site) -> None:
    site.master.begin_again('a test')
    site.talk.act()
    while not site.storages[0].hears(RequestTerm):
        site.tick()


def test_the_first_tid_of_a_term_has_the_step_that_the_storages_have_followed() -> None:
    site = Site()
    site.set_clock(HOUR, LASTING + 5)
    table = site.table.next().pack()
    told = RowTid(0, site.last), RowTid(1, site.last)
    end_term(site)
    for storage in site.storages:
        *_, copies, broken = storage.has
        storage.has = (table, table, site.master.members.written(), site.last, 0, (), told,
                       site.talk.now, site.master.cluster.history, copies, broken, float(HOUR))
    grant_again(*site.storages)
    site.answer_all()
    site.client = site.talk.client()
    assert site.lead() == HOUR


def test_a_master_that_gives_no_tids_ends_its_warning() -> None:
    site = Site()
    site.set_clock(HOUR)
    assert site.warning
    end_term(site)
    for _ in range(5):
        site.tick()
    assert not site.warning
