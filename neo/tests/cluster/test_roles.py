"""What certificates allow, by their role."""
import pytest

from neo.cluster.nodes.roles import (ADMIN, CLIENT, MASTER, MAY_BE, MONITOR, NODE, OPERATOR, READER,
                                     STORAGE, may_send_commands, may_send, role_among, why_not_be)
from neo.protocol.declare import BY_CODE
from neo.protocol.types import NodeKind

READS = {
    'IsPacking', 'ListSerials', 'DescribeSite', 'DescribeRole', 'CountWriters',
    'ListCurrent', 'LoadObjects', 'LoadIndex',
    'DigestHistory', 'FindExisting',
    'CopyHistory', 'CannotReach', 'HoldHistory', 'PinStandby',
    'Error', 'Ping', 'Identify', 'TakeTtids', 'TakeOids', 'Abort', 'WhatBecameOf', 'Sync',
    'TableTaken', 'UndosTaken', 'Load', 'LoadSome', 'ObjectHistory', 'ListTransactions',
    'SumObjects', 'SumRecords', 'FetchCandidates',
    'ListRecords', 'Measure', 'ListObjects', 'FoundBroken', 'PrepareUndo', 'FindEarlier',
    'NextOid', 'ReportBackup', 'ReportBackupCheck', 'ReadSnapshot', 'LeaveTrail',
    'ReportDivergence', 'DescribeIdle', 'RefusePrimary', 'MayPack'}


def test_each_packet_of_clients_reads_or_writes() -> None:
    """Who adds one has to decide."""
    sent = [cls for cls in BY_CODE.values() if not cls.is_answer and any(
        sender == NodeKind.CLIENT for sender, _ in cls.routes)]
    assert {cls.__name__ for cls in sent if may_send(READER, cls)} == READS
    for role in NODE, CLIENT, OPERATOR:
        assert all(may_send(role, cls) for cls in sent)


def test_a_monitor_only_asks_for_the_state() -> None:
    assert [cls.__name__ for cls in BY_CODE.values() if may_send(MONITOR, cls)] == [
        'DescribeCluster', 'DescribeHolds']


@pytest.mark.parametrize('role, kinds', [
    (None, set(NodeKind)), (NODE, set(NodeKind)), (OPERATOR, {NodeKind.CTL, NodeKind.CLIENT}),
    (MASTER, {NodeKind.MASTER}), (STORAGE, {NodeKind.STORAGE}),
    (ADMIN, {NodeKind.ADMIN, NodeKind.CTL, NodeKind.CLIENT}),
    (MONITOR, {NodeKind.CTL}),
    (CLIENT, {NodeKind.CLIENT}), (READER, {NodeKind.CLIENT}), ('', set()), ('Sales', set())])
def test_what_a_holder_may_be(role: str | None, kinds: set[NodeKind]) -> None:
    assert {kind for kind in NodeKind if why_not_be(role, kind) is None} == kinds


def test_who_is_refused_hears_what_to_do() -> None:
    assert why_not_be(CLIENT, NodeKind.STORAGE) == (
        'a storage needs the certificate or secret of a node, and this is that of a client')
    assert why_not_be(STORAGE, NodeKind.MASTER) == (
        'a master needs the certificate or secret of a master, and this is that of a storage')
    assert why_not_be(OPERATOR, NodeKind.ADMIN) == (
        'an admin needs the certificate or secret of a node, and this is that of an operator')
    assert why_not_be(READER, NodeKind.CTL) == (
        'neoctl needs the certificate or secret of an operator, and this is that of a read-only'
        ' client')
    assert str(why_not_be('', NodeKind.CLIENT)).endswith(', '.join(MAY_BE))


def test_a_certificate_that_cannot_be_a_client_is_told_which_one_can() -> None:
    for role in STORAGE, MASTER, MONITOR:
        assert 'needs the certificate or secret of a client' in str(
            why_not_be(role, NodeKind.CLIENT))


def test_applications_give_no_orders() -> None:
    assert {role for role in (None, *MAY_BE) if not may_send_commands(role)} == {
        CLIENT, READER, MONITOR}


def test_the_role_is_the_first_organizational_unit_that_names_one() -> None:
    assert role_among(['Sales', CLIENT, NODE]) == CLIENT and role_among(['Sales']) == ''
