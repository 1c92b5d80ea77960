"""The mark of a copy without blobs."""
from neo.protocol.packets import AdoptPolicies, Error, MarkPlaceholders, WriteTable
from neo.protocol.types import NO_POLICIES

from .conversation import begin, finish, lock, running

MARKED = NO_POLICIES._replace(placeholders=True)


def test_only_an_empty_cluster_is_marked() -> None:
    talk, storages = running()
    client = talk.client()
    finish(client, begin(client), storages)
    lock(storages[0])
    client.say(MarkPlaceholders())
    assert 'only an empty cluster' in client.take(Error)[0].message


def test_the_policies_of_a_backup_do_not_remove_the_mark() -> None:
    talk, (storage,) = running(policies=MARKED)
    talk.client().say(AdoptPolicies(NO_POLICIES._replace(check_every=60)))
    assert storage.take(WriteTable)[0].table.policies == MARKED._replace(check_every=60)
