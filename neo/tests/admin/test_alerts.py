"""What an admin node tells people by itself, and how often."""
from typing import Any

from neo.admin.alerts import LAGS, LASTS, MOST_OVER, OVER, Alerts
from neo.cluster.formatting import size_text
from neo.protocol.types import Backup, BackupAge, ClusterState, DiskShortage, Filling, Maintenance

from ..cluster.test_health import described

STEP = 5


class Clock:
    def __init__(self) -> None:
        self.alerts, self.now = Alerts(), 0.0

    def told(self, seconds: float, **options: Any) -> list[str]:
        """The first lines, while the cluster is like this."""
        texts = []
        for _ in range(int(seconds / STEP)):
            self.now += STEP
            text = self.alerts.check(self.now, described(**options))
            texts += [text.partition('\n')[0]] if text else []
        return texts


def test_once_when_it_is_wrong_and_once_when_it_is_over() -> None:
    clock = Clock()
    assert not clock.told(600)
    assert clock.told(3600, down='S2') == ['test: WARNING: S2 is down; no storage can be lost']
    assert clock.told(3600) == ['test: OK: over: S2 is down; over: no storage can be lost']


def test_what_follows_is_told_with_the_rest_and_when_it_is_over() -> None:
    clock = Clock()
    assert not clock.told(LAGS / 2, behind='S2', replicas=0)
    clock.told(60, down='S2')
    assert clock.told(LAGS / 2, behind='S2') == ['test: WARNING: over: S2 is down']
    assert clock.told(600) == [
        'test: OK: over: S2 is catching up; over: no storage can be lost']


def test_a_copy_that_is_missed_for_long_lags() -> None:
    clock, texts = Clock(), []
    for minute in range(60):
        texts += clock.told(60, rows='S1 S2 S3', replicas=2, behind='S2',
                            filling=(Filling('S2', minute, None),))
    assert texts == ['test: WARNING: S2 lags: it has not caught up within 10 min']
    over, = clock.told(600)
    assert over.startswith('test: OK: ') and 'over: S2 lags' in over


def test_rows_that_move_lag_only_when_they_get_no_further() -> None:
    clock = Clock()
    for minute in range(60):
        moving = {'rows': 'S1 S2 S3', 'behind': 'S2', 'filling': (Filling('S2', minute, None),)}
        assert not clock.told(60, **moving)
    assert clock.told(3600, **moving) == [
        'test: WARNING: S2 lags: it has not caught up within 10 min']


def test_a_disk_of_neo_2_1_that_fills_is_one_event_until_it_has_room() -> None:
    def disk(how: str, free: int) -> dict[str, str]:
        return {'S1': 'disk %s: /neo has %s free' % (how, size_text(free))}
    clock = Clock()
    assert len(clock.told(600, wrong=disk('nearly full', 2 << 30))) == 1
    assert not clock.told(600, wrong=disk('nearly full', 2 << 20))
    assert clock.told(600, wrong=disk('full', 0)) == [
        'test: WARNING: S1: disk full: /neo has 0 bytes free']
    assert clock.told(600, down='S1') == ['test: WARNING: S1 is down; no storage can be lost']
    over, = clock.told(600)
    assert over.startswith('test: OK: over: S1: disk nearly full')


def test_a_full_disk_is_recognized_whatever_the_wording() -> None:
    def nodes(disk: DiskShortage, other: str = '') -> list[Any]:
        return [info._replace(condition=other + disk.text, disk=disk) if info.id == 'S1' else info
                for info in described().nodes]
    clock = Clock()
    assert len(clock.told(600, nodes=nodes(DiskShortage(False, 'tight'), 'old key; '))) == 1
    assert clock.told(600, nodes=nodes(DiskShortage(True, 'no room'))) == [
        'test: WARNING: S1: no room', 'test: WARNING: over: S1: old key']
    assert clock.told(600) == ['test: OK: over: S1: tight; over: S1: no room']


def test_a_restart_is_not_told() -> None:
    clock = Clock()
    assert not clock.told(LASTS, down='M2') and not clock.told(600)


def test_numbers_that_change_are_no_news_but_other_trouble_is() -> None:
    clock = Clock()
    assert clock.told(60, wrong={'S1': 'disk nearly full: 900 MiB'}) == [
        'test: WARNING: S1: disk nearly full: 900 MiB']
    assert not clock.told(60, wrong={'S1': 'disk nearly full: 850 MiB'})
    assert clock.told(60, wrong={'S1': 'disk nearly full: 850 MiB; its certificate ends'}) == [
        'test: WARNING: S1: its certificate ends']


def test_while_the_cluster_does_not_serve_nothing_else_is_over() -> None:
    clock = Clock()
    clock.told(60, down='M2')
    waits = {'state': ClusterState.RECOVERING, 'reason': 'waiting for S3'}
    assert clock.told(600, **waits) == [
        'test: CRITICAL: the cluster is RECOVERING: waiting for S3']
    assert clock.told(600, down='M2') == [
        'test: WARNING: over: the cluster is RECOVERING: waiting for S3']


def test_what_comes_and_goes_is_told_ever_more_rarely() -> None:
    clock = Clock()
    texts = []
    for _ in range(200):
        texts += clock.told(2 * OVER, down='M2') + clock.told(2 * OVER)
    assert len(texts) < 6
    assert clock.told(2 * MOST_OVER) == ['test: OK: over: M2 is down']


def test_it_says_what_to_do() -> None:
    alerts = Alerts()
    alerts.check(0, described(down='M2'))
    text = alerts.check(LASTS, described(down='M2'))
    assert text is not None and 'Start M2 again.' in text


def test_a_backup_that_is_too_old() -> None:
    alerts, well, told = Alerts(), described(), []
    for now in range(0, 3 * 3600, STEP):
        age = now % 7200                # the next one is made after two hours
        text = alerts.check(now, type(well)(*well.values()[:-3],
                                           BackupAge(Backup(1, 0.0), age, 3600)))
        told += [text.partition('\n')[0]] if text else []
    assert told == ['test: WARNING: the last backup is 1 h 0 min old, more than 1 h 0 min',
                    'test: OK: over: the last backup is 1 h 59 min old, more than 1 h 0 min']


def maintained(*ids: str, **options: Any) -> dict[str, Any]:
    """Return the options for a cluster in which these nodes are in maintenance."""
    return options | {'table': described(**options).table._replace(
        maintenance=tuple([Maintenance(id, 1, 3600) for id in ids]))}


def test_maintenance_silences_its_nodes_only() -> None:
    clock = Clock()
    assert not clock.told(LASTS - STEP, down='S2', behind='S2')
    assert not clock.told(3600, **maintained('S2', 'M2', down='S2 M2', behind='S2'))
    assert not clock.told(3600, **maintained('S2', behind='S2', wrong={'S2': 'disk nearly full'}))
    assert clock.told(60, **maintained('S1', down='S2', behind='S2')) == [
        'test: WARNING: S2 is down; no storage can be lost']
    alert, = clock.told(60, **maintained('S2', down='S2 S1'))
    assert alert.startswith('test: CRITICAL')


def test_maintenance_resolves_no_alert() -> None:
    clock = Clock()
    assert clock.told(60, down='S2')
    assert not clock.told(3600, **maintained('S2', down='S2'))
    assert clock.told(600, **maintained('S2')) == [
        'test: OK: over: S2 is down; over: no storage can be lost']
