"""How primaries count the time for which the cluster has run."""
import pytest

from neo.cluster.ids import time_of
from neo.cluster.notes.declared import UPTIME, Run
from neo.master.serving.history.uptime import MAX_RUNS, Uptime, thinned, up_to
from neo.protocol.packets import SetPolicy

from .timed import DAY, Timed

HOUR = 3600
YEAR = 365 * DAY


def restart(site: Timed, later: float) -> None:
    site.talk.now += later
    site.next_term()


def ran_since(runs: list[Run], time: int) -> int:
    return sum(max(0, run.end - max(run.start, time)) for run in runs)


def test_the_downtime_is_skipped() -> None:
    site = Timed()
    site.jump(HOUR)
    stopped = site.talk.now
    total = site.serving.uptime.total()
    restart(site, YEAR)
    site.jump(600)
    uptime = site.serving.uptime
    assert uptime.time_before(500) == site.talk.now - 500
    assert uptime.time_before(900) == pytest.approx(stopped - 300, abs=20)
    assert uptime.time_before(100 * YEAR) == 0
    assert uptime.total() == pytest.approx(total + 600, abs=20)
    assert uptime.downtime_since(stopped - 300) == pytest.approx(YEAR, abs=20)
    assert uptime.downtime_since(stopped + DAY) == pytest.approx(YEAR - DAY, abs=20)
    assert uptime.downtime_since(site.talk.now - 300) == 0


def test_without_a_note_the_downtime_begins_at_the_last_transaction() -> None:
    """As after an upgrade.  The second start must not believe the commit of the first."""
    site = Timed()
    site.order(SetPolicy('keep-history', DAY))
    site.talk.node.notes.put(UPTIME)
    last = site.last
    for _ in range(2):
        restart(site, YEAR)
        site.write(oids=(0,))
        assert site.serving.holds.time_before(DAY) == pytest.approx(time_of(last) - DAY, abs=20)


def test_history_that_is_imported_into_a_new_cluster_is_as_old_as_its_tids() -> None:
    site = Timed()
    master = site.talk.node
    master.notes.put(UPTIME)
    uptime = Uptime(master, site.tables.term, master.notes, lambda: site.talk.now, last_tid=0)
    assert uptime.time_before(YEAR) == site.talk.now - YEAR
    assert not master.notes.read(UPTIME)        # an empty cluster has no history to protect


@pytest.mark.parametrize('seconds, lost', [(25, 10), (1000, 100), (4 * HOUR, 600)])
def test_a_crash_loses_little_of_a_term(seconds: int, lost: int) -> None:
    site = Timed()
    for _ in range(50):
        site.jump(seconds / 50)
    noted = site.talk.node.notes.read(UPTIME)
    assert site.talk.now - lost <= noted[-1].end <= site.talk.now


def test_a_clock_that_goes_back_drops_the_later_runs() -> None:
    runs = [Run(0, 100), Run(200, 50), Run(300, 50), Run(400, 50)]
    assert up_to(runs, 500) == runs
    assert up_to(runs, 220) == [Run(0, 100), Run(200, 20)]
    assert up_to(runs, 200) == [Run(0, 100)]
    assert up_to([Run(0, 300), Run(200, 50)], 500) == [Run(0, 200), Run(200, 50)]


def test_years_of_nights_leave_a_short_list_that_ages_nothing_early() -> None:
    days = [Run(day * DAY, 8 * HOUR) for day in range(1000)]
    runs: list[Run] = []
    for run in days:
        runs = thinned([*runs, run])
    assert len(runs) == MAX_RUNS
    assert ran_since(runs, 0) == ran_since(days, 0)
    for run in days[::7] + days[-7:]:
        real = ran_since(days, run.start)
        assert .85 * real <= ran_since(runs, run.start) <= real
