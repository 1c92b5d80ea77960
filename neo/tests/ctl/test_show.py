"""What neoctl prints."""
import json
from copy import copy

import pytest

from neo.cluster.ids import tid_at
from neo.cluster.monitoring import health, summary
from neo.commands.state import node_lines
from neo.commands.storages import tweak_result
from neo.commands.summary import summary_lines
from neo.protocol.cluster_versions import CLUSTER_2_9, FINALIZED
from neo.protocol.packets import DescribeCluster, Tweak
from neo.protocol.types import (CellState, ClusterState, Filling, NodeInfo, NodeKind, NodeProtocol,
                                NodeState, Packing, Protection, Table, Upstream)
from neo.protocol.versions import NEO_2_9, PRESENT, RELEASE_NAMES

from .prepared import printed

U, B, F, C = (CellState.UP_TO_DATE, CellState.OUT_OF_DATE, CellState.FEEDING, CellState.CORRUPTED)
NODES = (
    NodeInfo('A1', NodeKind.ADMIN, ('127.0.0.1', 9999), NodeState.RUNNING, '', '', '', ''),
    NodeInfo('C3', NodeKind.CLIENT, None, NodeState.RUNNING, '', '', '', ''),
    NodeInfo('M1', NodeKind.MASTER, ('::1', 10000), NodeState.RUNNING, '', '', '', ''),
    NodeInfo('S1', NodeKind.STORAGE, ('127.0.0.1', 35859), NodeState.RUNNING, 'left', '', '', ''),
    NodeInfo('S2', NodeKind.STORAGE, None, NodeState.DOWN, '', '', '', ''),
)
ROWS = ((('S1', U), ('S2', B)), (('S1', U), ('S2', F)), (('S2', C),))


def table_of(fields):
    return Table.of(Table(*fields))


def description(**changes):
    found = DescribeCluster.Answer(
        ClusterState.RUNNING, '', 'test', b'\1' * 16, 'M1', NODES, 3,
        table_of((2, 14, 1, ROWS, (), (), 0, (0, 0))), tid_at(1e9), 0x1f, (), ())
    for name, value in changes.items():
        setattr(found, name, value)
    return found


def test_cluster_and_primary_are_one_word():
    assert printed(description(), 'cluster') == ['RUNNING']
    assert printed(description(), 'primary') == ['M1']


def test_no_release_is_shown_during_an_election():
    found = description(nodes=(*NODES, NODES[2]._replace(id='M2')),
                        protocols=(NodeProtocol('M1', PRESENT),))
    assert summary.oldest_release(found)['oldest'] == RELEASE_NAMES[PRESENT]
    found.state = ClusterState.RECOVERING
    assert summary.oldest_release(found) is None


def test_a_release_that_is_newer_than_neoctl():
    found = description(protocols=(NodeProtocol('M1', PRESENT + 1),))
    assert summary.oldest_release(found)['text'] == 'later than ' + RELEASE_NAMES[PRESENT]


def test_of_several_masters_none_is_the_primary_while_the_cluster_recovers():
    other = NODES[2]._replace(id='M2')
    found = description(state=ClusterState.RECOVERING, reason='waiting for M2',
                        nodes=(*NODES, other))
    assert 'primary    -' in summary_lines(found)
    with pytest.raises(summary.Nothing, match='RECOVERING, waiting for M2'):
        printed(found, 'primary')
    found.state = ClusterState.VERIFYING
    assert printed(found, 'primary') == ['M1']
    assert printed(description(state=ClusterState.RECOVERING), 'primary') == ['M1']


OPEN, TRUSTED, SECRET, ACCEPTS, CONNECTS, TLS = list(Protection)[1:]
CHANGING = 'changing to TLS. Next, unless you are going back to a secret: '


@pytest.mark.parametrize('master, storage, client, text', [
    (0, 0, 0, None),
    (TRUSTED, TRUSTED, 0, None),
    (TRUSTED, OPEN, 0, 'none: anyone who can reach the cluster can read and change all data'),
    (SECRET, SECRET, SECRET, 'TLS with a shared secret'),
    (TLS, TLS, TLS, 'TLS'),
    (ACCEPTS, OPEN, 0,
     CHANGING + 'set NEO_TLS=accept (`tls = accept` in a file) on S1 (left)'),
    (ACCEPTS, CONNECTS, 0,
     CHANGING + 'set NEO_TLS=connect (`tls = connect` in a file) on M1'),
    (CONNECTS, CONNECTS, 0, CHANGING + 'give certificates to A1, C3'),
    (CONNECTS, TLS, TLS, CHANGING + 'remove NEO_TLS and NEO_SECRET_FILE'
     ' (`tls` and `secret-file` in a file) on M1'),
    (ACCEPTS, SECRET, SECRET,
     CHANGING + 'set NEO_TLS=accept (`tls = accept` in a file) on A1, S1 (left)'),
])
def test_who_may_connect(master, storage, client, text):
    told = {'M': master, 'S': storage, 'C': client, 'A': client}
    found = description(nodes=[info._replace(protection=told[info.id[0]]) for info in NODES],
                        protocols=(NodeProtocol('M1', PRESENT),))
    assert summary.summary(found)['security'] == text
    assert ('security   %s' % text in summary_lines(found)) == (text is not None)


@pytest.mark.parametrize('version, protocol, is_encrypted, warns', [
    (CLUSTER_2_9, NEO_2_9, False, False),
    (CLUSTER_2_9, PRESENT, True, True),
    (FINALIZED, PRESENT, True, False)])
def test_the_status_warns_of_an_old_handshake_that_nobody_uses(version, protocol, is_encrypted,
                                                               warns):
    found = description(nodes=[info._replace(protection=SECRET) for info in NODES],
                        protocols=(NodeProtocol('M1', PRESENT), NodeProtocol('C3', protocol)))
    found.table = found.table._replace(version=version, rows=found.table.rows[:2])
    assert summary.summary(found)['security'].startswith('TLS') == is_encrypted
    assert ('security' in dict(health.problems(found))) == warns


def test_no_encryption_is_claimed_while_the_primary_does_not_name_the_releases():
    found = description(nodes=[info._replace(protection=SECRET) for info in NODES])
    assert summary.summary(found)['security'] is None


def test_a_standby_leaves_that_warning_to_the_site_that_has_the_applications():
    found = description(nodes=[info._replace(protection=SECRET) for info in NODES],
                        protocols=(NodeProtocol('M1', PRESENT),))
    found.table = found.table._replace(version=CLUSTER_2_9, rows=found.table.rows[:2],
                                       upstream=Upstream('paris', b'p' * 16, b'h' * 16, None, None))
    assert 'security' not in dict(health.problems(found))


def test_nodes():
    assert node_lines(description()) == [
        'A1 | admin   | 127.0.0.1:9999  | RUNNING',
        'C3 | client  | -               | RUNNING',
        'M1 | master  | [::1]:10000     | RUNNING',
        'S1 | storage | 127.0.0.1:35859 | RUNNING | left',
        'S2 | storage | -               | DOWN']
    assert node_lines(description(), NodeKind.MASTER) == [
        'M1 | master | [::1]:10000 | RUNNING']
    assert node_lines(description(nodes=())) == []


def test_machines_that_are_not_the_hosts():
    nodes = (NODES[3]._replace(topology='127.0.0.1'),
             NODES[3]._replace(id='S2', name='', topology='rack 1'))
    assert node_lines(description(nodes=nodes)) == [
        'S1 | storage | 127.0.0.1:35859 | RUNNING | left',
        'S2 | storage | 127.0.0.1:35859 | RUNNING | -    | rack 1']


def test_the_table():
    assert printed(description(), 'pt') == [
        '# ptid: 14, replicas: 1',
        'S1 R UU.',
        'S2 D OFC']


def test_part_of_the_table():
    assert printed(description(), 'pt', '1')[1:] == ['S1 R U.', 'S2 D FC']
    assert printed(description(), 'pt', '0', '1')[1:] == ['S1 R UU', 'S2 D OF']
    assert printed(description(), 'pt', '1', '2', 'S2')[1:] == ['S2 D FC']


def test_ids_of_different_length_are_aligned():
    table = table_of((1, 1, 0, ((('S2', U), ('S10', U)),), (), (), 0, (0, 0)))
    assert printed(description(table=table, nodes=()), 'pt')[1:] == ['S2  U U', 'S10 U U']


@pytest.mark.parametrize('arguments, said', [
    ((3,), 'partitions 3 to 2: the table has partitions 0 to 2'), ((2, 1), 'no partitions 2 to 1'),
    ((0, 3), 'no partitions 0 to 3'), ((0, 2, 'S5'), 'there is no storage S5')])
def test_what_is_not_in_the_table(arguments, said):
    with pytest.raises(summary.Nothing, match=said):
        printed(description(), 'pt', *map(str, arguments))


def test_storages_without_rows_are_shown():
    waiting = NodeInfo('S10', NodeKind.STORAGE, None, NodeState.PENDING, '', '', '', '')
    assert printed(description(nodes=(*NODES, waiting)), 'pt')[1:] == [
        'S1  R UU.', 'S2  D OFC', 'S10 P ...']


def test_what_is_or_would_be_moved():
    answer = Tweak.Answer('what it does', table_of((2, 15, 1, ROWS, (), (), 0, (0, 0))))
    assert tweak_result(answer).lines == ['S1 UU.', 'S2 OFC', 'what it does']
    assert tweak_result(answer).data['storages'][1] == {'id': 'S2', 'cells': 'OFC'}


def test_no_table_yet():
    with pytest.raises(summary.Nothing, match='RECOVERING, waiting for `neoctl start`'):
        summary.pt(description(table=None, state=ClusterState.RECOVERING,
                            reason='waiting for `neoctl start`'))


def test_ids():
    assert printed(description(), 'ids') == [
        'ptid = 14',
        'last_oid = 0x000000000000001f',
        'last_tid = 0x%016x (2001-09-09 01:46:40.000000 UTC)' % tid_at(1e9),
        'cluster_id = ' + '01' * 16]
    assert printed(description(table=None, last_tid=0, cluster_id=None), 'ids') == [
        'ptid = -', 'last_oid = 0x000000000000001f', 'last_tid = 0x0000000000000000',
        'cluster_id = -']


@pytest.mark.parametrize('changes', [
    dict(state=ClusterState.RECOVERING, reason='waiting for S2'),
    dict(reason='M1 says nothing')])
def test_what_is_not_known_is_not_shown_as_nothing(changes):
    unknown = description(last_tid=0, last_oid=0, **changes)
    assert printed(unknown, 'ids')[1:3] == ['last_oid = -', 'last_tid = -']
    assert 'last_tid   -' in summary_lines(unknown)
    assert summary.summary(unknown)['last_tid'] is None


def test_summary():
    lines = summary_lines(description(reason='why'))
    assert 'state      RUNNING: why' in lines
    assert 'storages   2, of which 1 running' in lines
    assert 'clients    1' in lines
    assert not any('trouble' in line for line in lines)


def test_a_master_that_does_not_vote_where_others_do():
    table = table_of((2, 14, 1, ROWS, ('M1',), (), 0, (0, 0)))
    other = NODES[2]._replace(id='M2')
    down = other._replace(id='M3', state=NodeState.DOWN)
    found = description(nodes=(NODES[2], other, down), table=table)
    assert node_lines(found)[1] == (
        'M2 | master | [::1]:10000 | RUNNING | - | - | - | does not vote: started without --state')
    assert list(summary.summary(found)['trouble']) == ['M2']
    assert not summary.summary(description(nodes=(NODES[2], other)))['trouble']    # nobody votes


def test_who_waits_to_be_added_is_counted():
    waiting = NODES[3]._replace(id='S3', state=NodeState.PENDING)
    found = description(nodes=(*NODES, waiting))
    assert ('storages   3, of which 1 running, 1 not added (neoctl add all, then neoctl tweak)'
            in summary_lines(found))
    assert summary.summary(found)['storages_pending'] == 1
    # What a new cluster is made of need not be added.
    new = description(nodes=(waiting,), table=None, state=ClusterState.RECOVERING)
    assert 'storages   1, of which 0 running' in summary_lines(new)


STORAGES = tuple(NodeInfo('S%d' % n, NodeKind.STORAGE, ('host', n), NodeState.RUNNING, '',
                          'host', '', '') for n in (1, 2, 3))


def test_rows_of_which_nobody_makes_the_copies_that_are_missing():
    found = description()
    assert ('lacking    copies of partitions 1-2: start a new storage, run `neoctl add all`, then'
            ' run `neoctl tweak`' in summary_lines(found))
    assert summary.summary(found)['lacking'] == [1, 2]
    rows = (('S1', U), ('S2', F), ('S3', B)), (('S1', U), ('S2', U))
    enough = description(table=table_of((2, 14, 1, rows, (), (), 0, (0, 0))))
    assert not any('lacking' in line for line in summary_lines(enough))


def test_how_many_may_be_lost():
    table = table_of((
        1, 1, 1, ((('S1', U), ('S2', U)), (('S1', U), ('S2', F), ('S3', B))), (), (), 0, (0, 0)))
    found = description(table=table, nodes=STORAGES)
    assert ('may_lose   any 1 storage, no machine (losing one machine can stop the cluster)'
            in summary_lines(found))
    apart = [info._replace(topology=info.id) for info in STORAGES]
    assert summary.summary(description(table=table, nodes=apart))['may_lose'] == {
        'storages': 1, 'machines': 1}
    without = description(table=table, nodes=apart[1:])
    assert summary.summary(without)['may_lose'] == {'storages': 0, 'machines': 0}
    broken = [info._replace(broken=(0,)) for info in apart]
    assert summary.summary(description(table=table, nodes=[broken[0], *apart[1:]]))['may_lose'] == {
        'storages': 0, 'machines': 0}
    assert summary.summary(description(table=table, nodes=broken))['may_lose'] == {
        'storages': 0, 'machines': 0}
    assert summary.summary(description(table=table, nodes=()))['may_lose'] is None
    assert summary.summary(description(table=None))['may_lose'] is None


def test_copies_that_stay_for_what_is_broken_elsewhere():
    table = table_of((
        1, 1, 0, ((('S1', U), ('S2', F)), (('S1', U),)), (), (), 0, (0, 0)))
    broken = STORAGES[0]._replace(broken=(0, 1))
    found = description(table=table, nodes=(broken, STORAGES[1]))
    assert summary.summary(found)['kept'] == [{'id': 'S2', 'rows': [0], 'broken': ['S1']}]
    assert any(line.startswith('kept       S2: it keeps partition 0 until corrupt records on S1 are'
                               ' repaired') for line in summary_lines(found))
    assert not summary.summary(description(table=table, nodes=STORAGES))['kept']


@pytest.mark.parametrize('filling, seconds, said', [
    ((), None, 'filling    S3: 1 partition out of date'),
    ((('S3', 3 << 20, None),), None, 'filling    S3: 1 partition out of date, 3.0 MiB replicated'),
    ((('S3', 0, 59),), 59, 'filling    S3: 1 partition out of date, 0.0 MiB replicated, about 59 s'
     ' left'),
    ((('S3', 0, 3600),), 3600, 'filling    S3: 1 partition out of date, 0.0 MiB replicated, about'
     ' 1 h 0 min left')])
def test_what_is_filled(filling, seconds, said):
    table = table_of((
        1, 1, 1, ((('S1', U), ('S2', U)), (('S1', U), ('S2', F), ('S3', B))), (), (), 0, (0, 0)))
    found = description(table=table, nodes=STORAGES, filling=tuple(map(Filling._make, filling)))
    assert said in summary_lines(found)
    one, = summary.summary(found)['filling']
    assert (one['id'], one['rows'], one['seconds']) == ('S3', 1, seconds)


def test_who_can_not_fill_since_it_is_not_there():
    assert 'filling    S2 is DOWN; 1 partition out of date' in summary_lines(description())


def test_what_is_wrong_with_a_node():
    nodes = (NODES[0], NODES[3]._replace(condition='/x: 5 MiB free'),
             NODES[4]._replace(name='right', condition='no answer since 6 s ago'))
    found = description(nodes=nodes)
    assert node_lines(found) == [
        'A1 | admin   | 127.0.0.1:9999  | RUNNING',
        'S1 | storage | 127.0.0.1:35859 | RUNNING | left  | - | - | /x: 5 MiB free',
        'S2 | storage | -               | DOWN    | right | - | - | no answer since 6 s ago']
    assert summary_lines(found)[-2:] == [
        'trouble    S1: /x: 5 MiB free', 'trouble    S2: no answer since 6 s ago']
    assert summary.summary(found)['trouble'] == {
        'S1': '/x: 5 MiB free', 'S2': 'no answer since 6 s ago'}


@pytest.mark.parametrize('name', ['cluster', 'primary', 'nodes', 'pt', 'ids', 'summary'])
def test_data_are_json(name):
    data = getattr(summary, name)(copy(description()))
    assert json.loads(json.dumps(data)) == data


@pytest.mark.parametrize('last, done, state, lines', [
    (0, (), 'ordered', ['waiting for open transactions, and for partitions that are being'
                        ' replicated']),
    (1e9, (), 'unknown', ['progress unknown until the cluster runs again']),
    (1e9, (300, 1000), 'running', ['running', 'S1  | 30 %  | 1 revision removed',
                                   'S10 | 100 % | 7 revisions removed']),
    (1e9, (1000, 1000), 'done', ['done', 'S1  | 100 % | 1 revision removed',
                                 'S10 | 100 % | 7 revisions removed'])])
def test_how_far_a_pack_has_come(last, done, state, lines):
    table = table_of((2, 14, 1, ROWS, (), (), tid_at(1e9), (last and tid_at(last), 5)))
    found = description(table=table, packing=tuple(map(
        Packing, ('S10', 'S1'), reversed(done), (7, 1))))
    begin = 'up to 0x%016x (2001-09-09 01:46:40.000000 UTC): ' % tid_at(1e9)
    assert printed(found, 'pack') == [begin + lines[0], *lines[1:]]
    assert summary.pack(found)['state'] == state and json.dumps(summary.pack(found))
    assert ('pack       ' + begin + lines[0] in summary_lines(found)) == (
        state in ('ordered', 'running'))


@pytest.mark.parametrize('last', [0, tid_at(1e9)], ids=['new', 'repeated'])
def test_a_pack_names_what_it_waits_for(last):
    table = table_of((2, 14, 1, ROWS, (), (), tid_at(1e9), (last, 5)))
    found = description(table=table, pack_awaits='S1 to catch up')
    line, = printed(found, 'pack')
    assert line.endswith('UTC): waiting for S1 to catch up')
    assert summary.pack(found)['state'] == 'ordered'


def test_without_a_pack():
    assert printed(description(), 'pack') == ['the history was never packed']
    assert summary.summary(description())['pack'] is None


def test_packs_that_keep_garbage():
    found = description(table=table_of((2, 14, 1, ROWS, (), (), 0, (0, 0)))._replace(
        collects=False))
    assert printed(found, 'pack')[1] == (
        'packs keep unreferenced objects (pack-gc false)')
    assert summary.summary(found)['pack_gc'] is False
    assert 'pack-gc    false' in summary_lines(found)


def test_whether_it_was_packed_is_not_known():
    found = description(table=None, state=ClusterState.RECOVERING, reason='no storage is there')
    with pytest.raises(summary.Nothing, match='the cluster is RECOVERING, no storage is there'):
        printed(found, 'pack')
    assert summary.summary(found)['pack'] is None
