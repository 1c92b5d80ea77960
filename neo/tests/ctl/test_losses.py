"""Which commands count down, and for what loss, with a real master and admin node in steps."""
import pytest

from neo.protocol.packets import DescribeCluster, SetBlobStore

from ..advice.following import Neoctl, Stepped
from ..advice.test_countdowns import COUNTING, ClosingPipe
from ..advice.test_holds import back_up_once
from ..master.conversation import Conversation, write_all
from ..master.test_blob_store import BUCKET
from ..master.test_finalize import DAY, settled

NOTHING = 'nothing would be lost'
GIVEN_UP = 'the copies of %s on S1 would be given up without being replicated'


def cancelled(neoctl: Neoctl, typed: str) -> str:
    """Check that the command counts down, cancel it, and return its output."""
    before = neoctl.ask(DescribeCluster()).table
    status, said = neoctl.run(*typed.split(), terminal=ClosingPipe())
    assert status != 0 and COUNTING in said, said
    assert neoctl.ask(DescribeCluster()).table == before
    return said


def check_loss(neoctl: Neoctl, typed: str, loss: str) -> None:
    shown = neoctl(*typed.split(), '-n')
    assert loss in shown
    if loss != NOTHING:
        assert shown in cancelled(neoctl, typed)


@pytest.mark.parametrize('earlier, typed, loss', [
    ('', 'set replicas 0', 'remove 1 of the 2 copies'),
    ('', 'set replicas 1', NOTHING),
    ('', 'set pack-gc true', NOTHING),
    ('set pack-gc false', 'set pack-gc false', NOTHING),
    ('set pack-gc false', 'set pack-gc true', 'packs would remove unreferenced objects'),
    ('set pack-metadata true', 'set pack-metadata true', NOTHING),
    ('set pack-metadata false', 'set pack-metadata false', NOTHING),
    ('set pack-metadata false', 'set pack-metadata true', 'the user and description'),
    ('', 'set collect-every never', NOTHING),
    ('', 'set collect-every 7d', 'collection would remove unreferenced objects'),
    ('set collect-every 7d', 'set collect-every 1d', NOTHING),
    ('', 'release backup', NOTHING),
    ('set collect-every 7d', 'release backup', 'the history that backup has not copied'),
    ('', 'check :', NOTHING),
    ('', 'check 0: 1:S2', 'records that differ from S2 would'),
    ('', 'drop S1', NOTHING),
    ('', 'drop S1 --now', GIVEN_UP % '4 partitions'),
    ('', 'set blob-grace 1d', NOTHING),
    ('', 'blobs resume', NOTHING),
    ('', 'blobs unpin backup-1', NOTHING)])
def test_a_cluster_without_buckets(earlier: str, typed: str, loss: str) -> None:
    desk = settled(2, replicas=1)
    neoctl = Stepped(desk.talk, desk.storages)
    if earlier:
        neoctl(*earlier.split())
    check_loss(neoctl, typed, loss)


def test_a_cluster_with_a_bucket() -> None:
    desk = settled()
    desk.order(SetBlobStore(BUCKET, None, False))
    neoctl = Stepped(desk.talk, desk.storages)
    check_loss(neoctl, 'set blob-grace 7d', NOTHING)
    check_loss(neoctl, 'set blob-grace 2d', 'after 2 days instead of 7 days')
    check_loss(neoctl, 'blobs unpin backup-1', 'only the holder of the pin backup-1 needs')
    check_loss(neoctl, 'blobs resume', NOTHING)
    neoctl('blobs', 'suspend')
    check_loss(neoctl, 'blobs resume', 'deleted from buckets again')


def test_a_storage_that_is_down_or_empty() -> None:
    desk = settled(2, replicas=1)
    empty = desk.newcomer()
    desk.storages[0].leave()
    write_all(*desk.storages[1:])
    neoctl = Stepped(desk.talk, desk.storages)
    check_loss(neoctl, 'drop S1', GIVEN_UP % '4 partitions')
    check_loss(neoctl, 'drop S1 --cancel', NOTHING)
    check_loss(neoctl, 'drop %s --now' % empty.id, NOTHING)


def test_a_check_is_not_previewed_without_a_table() -> None:
    assert 'the cluster is RECOVERING' in Stepped(Conversation()).refused('check', '-n')


def test_keep_history_counts_down_if_it_cannot_show_the_loss() -> None:
    desk = settled()
    said = cancelled(Stepped(desk.talk, desk.storages), 'set keep-history 1d')
    assert 'Cannot show what will be lost' in said and 'older revisions will be removed' in said


def test_retire_counts_down_only_while_the_holder_keeps_something() -> None:
    desk = settled()
    for key in 1, 2:                    # the second takes over the hold
        back_up_once(desk, key)
        desk.talk.now += 3 * DAY
    neoctl = Stepped(desk.talk, desk.storages)
    assert 'would be retired' in cancelled(neoctl, 'retire db1:/2')
    status, said = neoctl.run('retire', 'db1:/1', terminal=ClosingPipe())
    assert status == 0 and COUNTING not in said, said
