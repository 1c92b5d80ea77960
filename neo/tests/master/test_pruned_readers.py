"""Which releases a cluster admits when it prunes, and which policies it adopts."""
import pytest

from neo.cluster.table.partition_table import (PRUNED, PRUNES, PartitionTable, too_old_text,
                                               why_misreads)
from neo.cluster.table.policies import NEW_CLUSTER
from neo.protocol.packets import AdoptPolicies, Error, WriteTable
from neo.protocol.types import NO_POLICIES, ErrorCode, NodeKind
from neo.protocol.versions import NEO_2_0, NEO_2_1

from .conversation import running, table


@pytest.mark.parametrize('version', [NEO_2_0, NEO_2_1])
def test_older_clients_are_refused_and_older_admin_nodes_are_not(version: int) -> None:
    talk, _ = running(policies=NEW_CLUSTER)
    error, _ = talk.arrive(NodeKind.CLIENT, version=version).take(Error)
    assert (error.error, error.message) == (ErrorCode.VERSION, PRUNES)
    assert not talk.arrive(NodeKind.ADMIN, version=version).hears(Error)


def test_an_older_storage_is_told_the_features_that_it_lacks() -> None:
    talk, _ = running(policies=NEW_CLUSTER)
    error, _ = talk.storage(version=NEO_2_1).take(Error)
    assert '(rebuild-after is set; check-every is set; pack-metadata is true)' in error.message


def test_turning_it_off_does_not_help_once_metadata_is_gone() -> None:
    talk, _ = running()
    peer = talk.node.peers[talk.arrive(NodeKind.CLIENT, version=NEO_2_1).connection]
    pruned = PartitionTable.unpack(table('S1')).with_pruned(5)
    assert why_misreads(peer, pruned) == PRUNED
    assert 'packs have removed transaction metadata' in too_old_text(peer, pruned)


def test_adopted_policies_that_remove_data_are_suspended() -> None:
    talk, (storage,) = running()
    talk.client().say(AdoptPolicies(NEW_CLUSTER._replace(keep_history=0, collect_every=60)))
    policies = storage.take(WriteTable)[0].table.policies
    assert policies.suspended == ('keep-history', 'collect-every') and policies.prunes


@pytest.mark.parametrize('changes', [{'rebuild_after': 0}, {'suspended': ('check-every',)}])
def test_invalid_policies_are_not_adopted(changes: dict[str, object]) -> None:
    talk, (storage,) = running()
    client = talk.client()
    client.say(AdoptPolicies(NO_POLICIES._replace(**changes)))      # type: ignore[arg-type]
    assert 'not valid' in client.take(Error)[0].message and not storage.hears(WriteTable)
