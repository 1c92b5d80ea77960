"""When the primary erases a cluster for a refresh."""
from typing import Any

import pytest

from neo.cluster.notes.declared import STAGING
from neo.cluster.table.collecting import SWEEPER
from neo.protocol.packets import (AdoptFacts, BeginRefresh, DescribeIds, Error, KeepNotes, NextOid,
                                  ReportBackup, Truncate, UnmarkStaging, WriteTable)
from neo.protocol.types import NO_BUCKETS, NO_SITE, Bucket, ClusterState, Upstream

from .conversation import Conversation, Desk, begin, finish, lock, write, write_all
from .test_truncation import recovered

BUCKET = Bucket(b'1' * 8, 'blobs', 'staging', '')


class Stage(Desk):

    def __init__(self) -> None:
        super().__init__(1, partitions=2)
        self.node = self.talk.node
        self.tool = self.talk.client(database='worker')

    def request(self, **changes: Any) -> BeginRefresh:
        fields = dict(source='/backup', source_id=b's' * 16, buckets=(),
                      history=self.node.tables.history,
                      last_tid=self.node.serving.transactions.last)
        return BeginRefresh(**fields | changes)

    def refused(self, **changes: Any) -> str:
        before = self.node.tables.newest
        self.tool.say(self.request(**changes))
        assert self.node.tables.newest is before
        return str(self.tool.take(Error)[0].message)

    def recover(self) -> None:
        table = write(self.storages[0]).table
        recovered(self.talk, self.storages, table, 0, table.cuts[-1].history)
        write_all(*self.storages)
        assert self.node.phase == ClusterState.RUNNING
        self.tool = self.talk.client(database='worker')

    def erase(self, **changes: Any) -> None:
        self.tool.say(self.request(**changes))
        self.recover()

    def commit(self) -> None:
        finish(self.tool, begin(self.tool), self.storages)
        lock(self.storages[0])

    def refresh(self) -> None:
        self.erase()
        self.commit()
        self.tool.say(AdoptFacts(0, 0, 0, False))
        write_all(*self.storages)

    def change(self, **fields: Any) -> None:
        self.node.tables.write(self.table.next().amended(**fields))
        self.talk.act()
        write_all(*self.storages)

    def mark(self) -> Any:
        self.admin.say(DescribeIds())
        return self.admin.take(DescribeIds.Answer)[0].staging


@pytest.fixture
def stage() -> Stage:
    stage = Stage()
    stage.refresh()
    return stage


def test_unmarked_data_stays() -> None:
    stage = Stage()
    stage.commit()
    assert 'is not marked' in stage.refused()


def test_clients_learn_that_the_mark_was_removed() -> None:
    def is_unmarked() -> bool:
        stage.tool.say(NextOid())
        return bool(stage.tool.take(NextOid.Answer)[0].unmarked)

    stage = Stage()
    assert not is_unmarked()
    stage.refresh()
    assert not is_unmarked()
    stage.admin.say(UnmarkStaging())
    write_all(*stage.storages)
    assert is_unmarked()


def test_applications_wait_for_the_end(stage: Stage) -> None:
    reader = stage.talk.client(database='read-only application')
    assert reader.open and stage.talk.client(name=SWEEPER).open
    stage.erase(source='/other')
    assert not reader.open and stage.table.cuts[-1].tid == 0
    assert stage.mark() == ('/other', int(stage.talk.now), True)
    for label in '', 'read-only application':
        assert 'has not finished' in stage.talk.client(database=label).take(Error)[0].message
    assert 'has not finished' in stage.refusal(UnmarkStaging())


@pytest.mark.parametrize('seen', [{'history': None}, {'history': b'x' * 16}, {'last_tid': 0}])
def test_only_the_state_that_was_seen_is_erased(stage: Stage, seen: dict[str, Any]) -> None:
    stage.tool.say(stage.request(**seen))
    assert stage.tool.take(BeginRefresh.Answer)[0].staging == stage.mark()
    assert not stage.storages[0].hears(WriteTable)


@pytest.mark.parametrize('label, text', [
    ('', 'may write'), ('worker', 'may write'), ('read-only backup', 'is copying'),
    ('read-only standby', 'is copying')])
def test_other_clients(stage: Stage, label: str, text: str) -> None:
    stage.talk.client(database=label)
    assert text in stage.refused()


def test_its_own_backup(stage: Stage) -> None:
    assert 'own cluster' in stage.refused(source_id=stage.node.cluster.id)
    stage.tool.say(ReportBackup(stage.node.serving.transactions.last, 0))
    assert 'the last backup depends on it' in stage.refused()


def test_an_application_may_not_erase(stage: Stage) -> None:
    stage.tool = stage.talk.client(role='client')
    assert 'operator certificate' in stage.refused()


def test_one_of_two_sites(stage: Stage) -> None:
    stage.change(site=NO_SITE._replace(fenced=True))
    assert 'read-only' in stage.refused()
    stage.change(upstream=Upstream('paris', bytes(16), bytes(16), None, None))
    assert 'is or was a standby of cluster paris' in stage.refused()
    assert stage.mark() is None


def test_a_running_pack(stage: Stage) -> None:
    stage.tool.say(AdoptFacts(stage.node.serving.transactions.last, 0, 0))
    write_all(*stage.storages)
    assert 'a pack is running' in stage.refused()


def test_the_prefix_of_the_source(stage: Stage) -> None:
    blobs = NO_BUCKETS._replace(buckets=(BUCKET,), current=BUCKET.id)
    stage.change(policies=stage.table.policies._replace(blobs=blobs))
    assert 'shares' in stage.refused(buckets=(BUCKET._replace(name='moved'),))
    assert 'shares' in stage.refused(buckets=(BUCKET._replace(id=b'2' * 8),))
    separate = BUCKET._replace(id=b'2' * 8, prefix='production')
    assert 'shares' in stage.refused(buckets=(separate, BUCKET))
    stage.erase(buckets=(separate,))


def test_before_the_table_is_committed(stage: Stage) -> None:
    stage.refresh()
    before = stage.mark()
    stage.tool.say(stage.request(source='/other'))
    assert stage.mark() == before
    assert len(stage.node.notes.read(STAGING)) == 2
    assert 'another change' in stage.refused()
    stage.admin.say(UnmarkStaging())
    assert 'another change' in stage.admin.take(Error)[0].message


def test_a_truncation_removes_the_mark(stage: Stage) -> None:
    stage.admin.say(Truncate(0))
    stage.recover()
    assert stage.mark() is None


def test_the_removal_is_durable_before_its_answer(stage: Stage) -> None:
    storage, = stage.storages
    storage.heard.clear()
    stage.admin.say(UnmarkStaging())
    assert [type(packet) for packet, _ in storage.heard] == [KeepNotes, WriteTable]
    assert not stage.admin.hears(UnmarkStaging.Answer)
    write(storage)
    assert stage.admin.hears(UnmarkStaging.Answer)
    assert 'is not marked' in stage.refused()


def test_the_removal_needs_a_running_cluster() -> None:
    admin = Conversation().admin()
    admin.say(UnmarkStaging())
    assert admin.hears(Error)
