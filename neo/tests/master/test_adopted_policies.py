"""Which policies a cluster adopts."""
import pytest

from neo.cluster.table.policies import NEW_CLUSTER
from neo.protocol.packets import AdoptPolicies, Error, WriteTable
from neo.protocol.types import NO_POLICIES

from .conversation import running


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
