"""How long the primary reports what the cluster was restored from."""
import pytest

from neo.cluster.notes.declared import RESTORED_FROM
from neo.protocol.packets import Error, IsPacking, KeepNotes, RecordRestore, ReserveOids, Truncate
from neo.protocol.types import Note, RestoredFrom

from .branching import Branching

SOURCE = RestoredFrom(b'c' * 16, 3, 1_700_000_000_000_000, 1 << 58)


@pytest.fixture
def site() -> Branching:
    site = Branching()
    site.mark_restore(True)
    site.client.say(RecordRestore(SOURCE))
    return site


def recorded(site: Branching) -> RestoredFrom | None:
    site.client.say(IsPacking())
    return site.client.last(IsPacking.Answer)[0].restored_from


def test_the_record_is_durable_before_the_answer(site: Branching) -> None:
    for storage in site.storages:
        assert not site.client.hears(RecordRestore.Answer)
        assert [type(packet) for packet, _ in storage.heard][-2:] == [KeepNotes, ReserveOids]
        while storage.hears(ReserveOids):
            storage.reply(ReserveOids, 10 ** 9)
    assert site.client.hears(RecordRestore.Answer)


def test_the_record_outlasts_its_restore_but_not_the_next_one(site: Branching) -> None:
    site.mark_restore(False)
    site.client.say(RecordRestore(SOURCE._replace(branch=4)))
    assert 'not being restored' in site.client.take(Error)[0].message
    assert recorded(site) == SOURCE
    site.mark_restore(True)
    assert recorded(site) is None


def test_a_truncation_voids_the_record_without_touching_it(site: Branching) -> None:
    notes = site.talk.node.notes
    before = notes.read(RESTORED_FROM)
    site.order(Truncate(0))
    assert notes.read(RESTORED_FROM) == before
    assert recorded(site) is None


@pytest.mark.parametrize('cluster_id, expected', [(SOURCE.cluster_id.hex(), SOURCE), ('x', None)])
def test_a_successor_validates_the_record(cluster_id: str, expected: RestoredFrom | None) -> None:
    site = Branching()
    note = Note('restored from', 0, 0, SOURCE[1:], (site.tables.history.hex(), cluster_id))
    site.storages[0].say(KeepNotes((note,)))
    assert recorded(site) == expected
