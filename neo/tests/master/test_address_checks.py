"""The primary has storages verify each other's addresses."""
from neo.protocol.limits import WATCH_INTERVAL
from neo.protocol.packets import ProbeStorage, Settle

from .conversation import Conversation, grant, write_all


def test_a_probe_that_is_answered_after_its_term_starts_no_other() -> None:
    talk = Conversation(autostart=3, partitions=3)
    talk.node.verifies_addresses = True         # as in a daemon
    first, _, third = storages = [talk.storage() for _ in range(3)]
    for storage in storages:
        grant(storage)
    write_all(*storages)
    for storage in storages:
        storage.reply(Settle, 0)
    talk.wait(WATCH_INTERVAL)
    for id in 'S1', 'S2':
        assert third.reply(ProbeStorage, None).storage == id
    third.leave()
    assert not talk.node.serves
    assert first.reply(ProbeStorage, 'timed out').storage == 'S2'   # a review would ask again
    assert first.reply(ProbeStorage, None).storage == 'S3'          # this calls for a review
    assert first.open and not first.hears(ProbeStorage)
