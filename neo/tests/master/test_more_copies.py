"""A site of neoservers makes its copies by itself (docs/design/floor.md)."""
from typing import Any

import pytest

from neo.cluster.monitoring.health import MORE_COPIES
from neo.cluster.notes.declared import REPLICAS_DECIDED
from neo.master.serving.copies.more_copies import POLL, TIMER, MoreCopies
from neo.protocol import packets
from neo.protocol.packets import SetReplicas
from neo.protocol.types import CellState, ClusterState, DiskUse, Floor, RowCopy
from neo.protocol.versions import NEO_2_9

from .conversation import Party
from .machines import Machines
from .test_pending import primary

GiB = 1 << 30


class Servers(Machines):

    def connect_storage(self, name: str, **claims: Any) -> Party:
        self.talk.node.adds_copies = True
        return super().connect_storage(name, **claims)

    def change_table(self, table: Any) -> None:
        self.tables.write(table)
        self.talk.act()

    @property
    def problems(self) -> list[str]:
        jobs = self.order(packets.DescribeIds()).jobs
        return [text for job, text, *_ in jobs if job == MORE_COPIES]


def upgraded() -> Servers:
    """Return three servers with two copies.  The primary has yet to look at them."""
    site = Servers('db1', 'db2')
    site.add_spare()
    return site


def test_a_server_that_grows_gets_a_copy_on_each_machine_up_to_three() -> None:
    site = Servers('db1')
    for replicas in 1, 2, 2:
        site.add_spare()
        site.run(1)
        assert site.table.replicas == replicas
        assert [len(ids) for ids in site.table.readable] == [replicas + 1] * 2
    assert sum('copies from now on' in line for line in site.talk.logged) == 2


def test_other_clusters_keep_their_number() -> None:
    site = Machines('db1', 'db2')
    site.add_spare()
    site.run(2 * POLL)
    assert site.table.replicas == 1


def test_commits_do_not_wait_for_the_third_copy() -> None:
    site = upgraded()
    site.hold_replication(2)
    site.run(1)
    assert site.table.letters('S3') == 'OO'
    assert site.talk.node.floor.current == Floor((0, 1), False)


@pytest.mark.parametrize('version', [None, NEO_2_9], ids=['absent', 'older'])
def test_it_waits_until_all_storages_run_this_release(version: int | None) -> None:
    site = upgraded()
    site.storages[2].leave()
    if version is not None:
        site.reconnect(2, version=version)
    site.run(2 * POLL)
    assert site.table.replicas == 1 and not site.problems
    site.storages[2].leave()
    site.reconnect(2)
    site.run(POLL)
    assert site.table.letters('S3') == 'UU'


@pytest.mark.parametrize('is_absent, replicas', [(True, 0), (False, 1)])
def test_it_waits_for_an_absent_master(is_absent: bool, replicas: int) -> None:
    talk, _ = primary()
    node = talk.node
    for storage in node.members.storages.values():
        storage.data.topology = storage.id
    masters = [node.id, *[fellow.peer.id for fellow in node.fellows.reached()]]
    node.tables.in_force = node.tables.in_force.with_masters(masters + ['M9'] * is_absent)
    MoreCopies(node, node.members, node.tables, node.storages, node.notes, node.floor,
               node.serving.kept_cells, node.serving.rebuilding.room, True).table_changed()
    talk.act()
    talk.fire(TIMER)
    assert node.tables.newest.replicas == replicas


def test_it_waits_for_a_pending_table_and_for_the_end_of_a_restore() -> None:
    site = upgraded()
    site.delay(packets.WriteTable)
    site.change_table(site.table.next(restoring=True))
    site.run(1)
    site.resume()
    site.run(1)
    assert site.tables.newest.replicas == 1
    site.change_table(site.table.next(restoring=False))
    site.run(1)
    assert site.table.replicas == 2


def test_nothing_begins_while_the_cluster_stops() -> None:
    site = upgraded()
    site.admin.say(packets.SetClusterState(ClusterState.STOPPING))
    site.run(1)
    assert site.tables.newest.replicas == 1


@pytest.mark.parametrize('machines, kept, replicas', [('db1', 'one copy', 0),
                                                      ('db1 db2', 'two copies', 1)])
def test_without_the_room_it_warns_until_the_volume_is_enlarged(machines: str, kept: str,
                                                                replicas: int) -> None:
    site = Servers(*machines.split())
    for storage in site.storages:       # a full disk that gets nothing more is no obstacle
        storage.say(packets.DiskUseChanged(DiskUse(10 * GiB, 0, 10 * GiB)))
    site.add_spare()
    newcomer = site.storages[-1]
    newcomer.say(packets.DiskUseChanged(DiskUse(8 * GiB, 8 * GiB, 0)))
    site.run(1)
    problem, = site.problems
    assert 'keeps only %s, because %s' % (kept, newcomer.id) in problem
    assert problem.endswith('`neoctl set replicas %d`' % replicas)
    assert site.table.replicas == replicas
    newcomer.say(packets.DiskUseChanged(DiskUse(100 * GiB, 100 * GiB, 0)))
    site.run(POLL)
    assert site.table.replicas == replicas + 1 and not site.problems


def test_a_growth_makes_two_copies_if_only_these_fit() -> None:
    site = Servers('db1')
    site.storages[0].say(packets.DiskUseChanged(DiskUse(100 * GiB, 90 * GiB, 10 * GiB)))
    for size in 9 * GiB, 9 * GiB:
        site.add_spare()
        site.storages[-1].say(packets.DiskUseChanged(DiskUse(size, size, 0)))
    site.run(POLL)
    assert site.table.replicas == 1
    problem, = site.problems
    assert 'keeps only two copies, because S2' in problem


def test_a_choice_on_one_machine_does_not_prevent_its_growth() -> None:
    site = Servers('db1')
    site.order(SetReplicas(0))
    site.run(1)
    site.add_spare()
    site.run(1)
    assert site.table.replicas == 1


@pytest.mark.parametrize('has_three', [False, True])
def test_set_replicas_is_for_good(has_three: bool) -> None:
    site = upgraded()
    if has_three:
        site.run(1)
    site.order(SetReplicas(1))
    site.next_term()
    site.run(2 * POLL)
    assert site.table.replicas == 1


def test_three_copies_are_made_only_once() -> None:
    """A primary of NEO 2.9 lowers the number without a note."""
    site = upgraded()
    site.run(1)
    assert site.table.replicas == 2 and site.talk.node.notes.read(REPLICAS_DECIDED)
    site.next_term(replicas=1)
    site.run(2 * POLL)
    assert site.table.replicas == 1


def test_rebuilt_copies_become_ordinary_ones() -> None:
    site = upgraded()
    site.order(packets.SetPolicy('rebuild-after', 900))
    rows = [dict.fromkeys(('S1', 'S2', 'S3'), CellState.UP_TO_DATE)] * 2
    table = site.table.next(rows=rows)
    site.tables.base = site.tables.in_force = table.with_rebuild(
        table.rebuild._replace(stand_ins=(RowCopy(0, 'S3'),)))
    assert site.table.rebuild.stand_ins
    site.talk.fire(TIMER)
    assert site.tables.newest.replicas == 2 and not site.tables.newest.rebuild.stand_ins
