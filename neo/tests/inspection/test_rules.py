"""The rules that keep the answers of `log`, `inspect` and `top` true, and the commands harmless."""
import time
from contextlib import closing

import pytest
from ZODB.utils import p64

from ...client.history.background import ObjectsPage, SkippingMetadata, SkippingRecords
from ...client.packing.marks import Marks
from ...cluster.table.partition_table import PartitionTable
from ...commands.base.admins import Admins
from ...commands.base.connection import Connection
from ...commands.top import conflict_data
from ...master.serving.database_size import size_of_one_copy
from ...protocol.packets import DescribeConflicts
from ...protocol.types import CellState, Conflicts, RecordPosition
from ...scripts.neoctl import main
from ..zodb.test_restore_outcomes import on_entering
from ..zodb.test_unreadable_records import spoil
from .site import Page, Site, oid_of


def test_scans_ask_for_background_priority() -> None:
    for page in (SkippingMetadata((0,), 0, 9), SkippingRecords((0,), RecordPosition(0, None), 9),
                 ObjectsPage((0,), 0, 9)):
        assert page.packet.background


def test_failures_come_first_although_an_older_master_ranks_by_conflicts() -> None:
    found = conflict_data(DescribeConflicts.Answer(0.0, (
        Conflicts(1, 'Resolved', 50, 0, 0), Conflicts(2, 'Failed', 1, 1, 0),
        Conflicts(None, 'Resolved', 50, 0, 0), Conflicts(None, 'Failed', 1, 1, 0))))
    for rows in found['objects'], found['classes']:
        assert [row['class'] for row in rows] == ['Failed', 'Resolved']


def test_a_pack_does_not_count_an_object_that_it_finds_later() -> None:
    with closing(Marks()) as marks:
        marks.write([(0, 1, 10, p64(1) + p64(2))])
        marks.follow()
        assert marks.missing() == ([1, 2], True)
        marks.write([(1, 2, 10, b'')])
        marks.follow()
        assert marks.missing() == ([2], True)


def test_a_storage_that_has_partly_caught_up_does_not_count_for_the_size() -> None:
    up, out = CellState.UP_TO_DATE, CellState.OUT_OF_DATE
    table = PartitionTable(1, 1, 1, [{'S1': up, 'S2': up}, {'S1': up, 'S2': out}])
    assert size_of_one_copy(table, {'S1': 200, 'S2': 190}) == 200


def test_unreadable_garbage_does_not_fail_the_check(site: Site) -> None:
    garbage = site.root['garbage'] = Page()
    site.commit()
    del site.root['garbage']
    site.commit()
    spoil(site.db.storage, garbage._p_oid)
    assert site.ask('inspect', '--dangling')['unreadable'] == []
    assert site.ask('inspect', 0, '--path')['unreadable'] == [oid_of(garbage)]


def test_inspect_gives_no_answer_once_a_pack_has_passed_its_snapshot(
        site: Site, capsys: pytest.CaptureFixture[str]) -> None:
    def pack() -> None:
        site.root['page'] = Page()
        site.commit()
        site.db.pack(time.time() + 1)
    with on_entering('_add_dangling', pack):
        status = main(['-a', str(site.cluster.admin_port), 'inspect', '--dangling'])
    printed = capsys.readouterr()
    assert (status, printed.out) == (1, '') and 'a pack has removed' in printed.err


def test_the_log_does_not_mix_two_timelines(site: Site, capsys: pytest.CaptureFixture[str]) -> None:
    kept = site.commit()
    for number in range(200):
        site.root['number'] = number
        site.commit()

    def truncate() -> None:
        assert site.ctl('truncate', '-y', kept).returncode == 0
    with on_entering('_transaction_lines', truncate):
        status = main(['-a', str(site.cluster.admin_port), 'log', '--limit', '1000'])
    printed = capsys.readouterr()
    assert status == 1 and 'back in time' in printed.err and kept not in printed.out


def test_a_snapshot_connects_as_a_read_only_client(site: Site) -> None:
    host, _, port = str(site.cluster.admin_port).rpartition(':')
    admins = Admins([(host or '127.0.0.1', int(port))], None, None)
    with Connection(admins, 30.0, {}).snapshot(holds_history=False) as (snapshot, _line):
        assert snapshot.cluster.access.core.read_only
