"""What browsers and monitoring are told."""
import json
import re
from typing import Any

import pytest

from neo.admin import web
from neo.admin.throughput import Activity
from neo.cluster.monitoring.activity import INTERVAL, NONE
from neo.protocol.packets import DescribeActivity
from neo.protocol.types import (Durations, Maintenance, Refusal, RefusalCause, SlowOperation,
                                StorageActivity, Vitals)

from ..cluster.test_health import described
from ..pages import text as page

REFUSAL = Refusal(RefusalCause.SERVER, 'this volume is new')


def asked(path: str, query: dict[str, str] | None = None, activity: Activity | None = None,
          **options: Any) -> Any:
    found = described(**options)
    text, kind, status = web.answer(
        lambda: found, activity or Activity(), 'the page', path, query or {})
    return (json.loads(text) if kind == 'application/json' else text), status


def test_the_page_and_what_it_asks_for() -> None:
    assert asked('/') == ('the page', 200)
    found, status = asked('/status', down='S2')
    assert status == 200 and found['status'] == 'WARNING' and found['why'].startswith('S2 is down')
    assert found['advice'][0] == 'Start S2 again on machine 2.'
    assert found['summary']['may_lose'] == {'storages': 0, 'machines': 0}
    assert found['table']['storages'][0]['cells'] == 'U.U'


def test_machines_come_with_the_worst_problems_first() -> None:
    options: dict[str, Any] = dict(
        rows='S1 S2,S3 S4,S5 S10,S1 S9', admins='A2 A4 A6', down='M3 S5 S4 A4 A6',
        wrong={'M2': 'old key'})
    found, _ = asked('/status', **options, table=described(**options).table._replace(
        maintenance=(Maintenance('S4', 1, 60),)))
    assert [(it['name'][8:], it['state'], *it['nodes']) for it in found['machines']] == [
        ('5', 'down', 'S5'), ('3', 'trouble', 'M3', 'S3'), ('2', 'trouble', 'M2', 'S2', 'A2'),
        ('6', 'down', 'A6'), ('4', 'maintenance', 'S4', 'A4'), ('1', 'ok', 'S1', 'M1'),
        ('9', 'ok', 'S9'), ('10', 'ok', 'S10')]
    assert 'machine 5 is down (S5)' in found['brief']
    assert {it['id']: it['machine'] for it in found['nodes']}.items() >= {
        ('M3', 'machine 3'), ('C7', None)}


@pytest.mark.parametrize('path, query, options, status, text', [
    ('/live', {}, {'primary': None, 'state': 0, 'reason': 'no primary'}, 200, 'ok'),
    ('/ready', {}, {}, 200, 'ok'),
    ('/ready', {}, {'down': 'S2'}, 200, 'ok'),
    ('/ready', {}, {'state': 0, 'reason': 'waiting for S3'}, 503, 'waiting for S3'),
    ('/ready', {}, {'refusal': REFUSAL}, 503, 'this volume is new'),
    ('/live', {}, {'refusal': REFUSAL}, 200, 'ok'),
    ('/may-stop', {'node': 'S3'}, {'refusal': REFUSAL}, 200, 'S3 can be stopped'),
    ('/may-stop', {'node': 'S3'}, {}, 200, 'S3 can be stopped'),
    ('/may-stop', {'node': 'S3'}, {'down': 'S2'}, 503, 'only readable copy'),
    ('/may-stop', {'node': 'S9'}, {}, 503, 'there is no node S9'),
    ('/may-stop', {}, {}, 404, 'name a node'),
    ('/favicon.ico', {}, {}, 404, 'available: /'),
])
def test_monitoring(path: str, query: dict[str, str], options: dict[str, Any], status: int,
                    text: str) -> None:
    found = asked(path, query, **options)
    assert found[1] == status and text in found[0]


def test_a_name_that_two_nodes_have() -> None:
    found = described()
    found.nodes = tuple(info._replace(name='storage') if info.id in ('S1', 'S2') else info
                        for info in found.nodes)
    text, _, status = web.answer(
        lambda: found, Activity(), '', '/may-stop', {'node': 'storage'})
    assert (text, status) == ('storage is the name of S1 and S2: give the id\n', 503)


def lasted(count: int, bucket: int) -> Durations:
    """So many things of some milliseconds: the 10th bucket is that of up to 5 ms."""
    return Durations((0,) * bucket + (count,), count * 4000)


def busy(rounds: int = 20, per_round: int = 50) -> Activity:
    """A primary is asked so often; meanwhile each time the same is done."""
    activity = Activity()
    for i in range(rounds + 1):
        count = 1000 + per_round * i
        activity.record(1e9 + INTERVAL * i, DescribeActivity.Answer(
            lasted(count, 10), NONE, i, count * 100, tuple([
                StorageActivity(id, 2 * count, 20 * count, lasted(count, 9))
                for id in ('S1', 'S2')]), ()))
    return activity


def test_how_busy_it_is() -> None:
    assert asked('/status')[0]['activity'] is None and asked('/activity') == ({}, 200)
    activity = busy()
    found = asked('/status', activity=activity)[0]['activity']
    storages = found.pop('storages')
    assert found == {
        'commits': 10, 'conflicts': .2, 'reads': 40, 'bytes_written': 1000, 'bytes_read': 400,
        'commit_p50': .004, 'commit_p99': .00498, 'read_p50': None, 'read_p99': None,
        'commit_max': .005, 'read_max': None, 'downtime': 0}
    assert storages[0] == {'id': 'S1', 'reads': 20, 'bytes_read': 200, 'commit_p50': .0025,
                           'commit_p99': .00299}
    history, _ = asked('/activity', activity=activity)
    assert history['commits'] == [10] * 20 and history['time'][-1] == 1_000_000_100
    assert history.keys() == {'time', *found}


def test_another_primary_counts_anew() -> None:
    activity = busy()
    slow = tuple([SlowOperation(1e9 + oid, 'C1', 1_234_567, oid, 'a.Page', '', '', 'from S1')
                  for oid in (1, 2)])
    activity.primary_lost()
    assert asked('/status', activity=activity)[0]['activity'] is None
    for seconds, count in (100, 5), (105, 55), (200, 1000), (205, 1010):    # once it is silent
        activity.record(1e9 + 100 + seconds, DescribeActivity.Answer(
            lasted(count, 10), NONE, 0, 0, (), slow if count == 55 else ()))
    assert activity.history()['commits'][-3:] == [10, 10, 2]
    found = asked('/status', activity=activity)[0]['slow']
    assert [it['oid'][-2:] for it in found] == ['02', '01'] and found[0]['seconds'] == 1.23


def test_what_nodes_say_of_their_processes() -> None:
    activity = Activity()

    def heard(uptime: int, processor: int) -> Any:
        activity.record_vitals([Vitals('S1', '2.1', uptime * 10 ** 6, processor * 10 ** 6, 5, 6,
                                       7)])
        nodes = {it['id']: it for it in asked('/status', activity=activity)[0]['nodes']}
        assert nodes['S2']['version'] is None
        return [nodes['S1'][name] for name in ('version', 'uptime', 'load', 'disk_free')]
    assert heard(100, 10) == heard(100, 10) == ['2.1', 100, None, 6]
    assert heard(104, 11) == ['2.1', 104, .25, 6]
    assert heard(2, 1) == ['2.1', 2, None, 6]       # it was started again


def test_it_remembers_half_an_hour() -> None:
    assert len(busy(1000).history()['time']) == 360


def test_metrics() -> None:
    text, status = asked('/metrics', activity=busy(), down='S2',
                         wrong={'S3': 'disk "data"\nfull'})
    assert status == 200 and text.endswith('\n')
    lines = text.splitlines()
    for name in re.findall(r'# HELP (\w+)', text):
        assert '| `%s` |' % name in page('reference/metrics.md')
    for line in lines:
        assert re.fullmatch(r'# (HELP|TYPE) neo_\w+ .+'
                            r'|neo_\w+(\{(\w+="[^"]*",?)+\})? [-\d.]+', line)
    assert {'neo_commit_duration_seconds_bucket{le="0.003"} 0',
            'neo_commit_duration_seconds_bucket{le="0.005"} 2000',
            'neo_storage_commit_duration_seconds_bucket{node="S2",le="0.003"} 2000',
            'neo_storage_commit_duration_seconds_count{node="S2"} 2000',
            'neo_conflicts_total 20'} <= set(lines)
    assert 'neo_commit_duration_seconds_sum 8.000000' in lines
    assert 'neo_node_up{node="S2",kind="storage",name=""} 0' in lines
    assert 'neo_may_lose{what="storages"} 0' in lines and 'neo_status 1' in lines
    assert len([line for line in lines if line.startswith('# TYPE')]) == len(
        {line.split()[2] for line in lines if line.startswith('#')})
