"""The table that makes a restored cluster a standby."""
import pytest

from neo.protocol.limits import SITE_FRESH
from neo.protocol.packets import AdoptFacts, DescribeSite, FinishSeeding, PackProgress, RelaySite
from neo.protocol.types import NO_BUCKETS, Site, Upstream

from .conversation import Desk, Party, begin, finish, lock, write, write_all

UPSTREAM = Upstream('paris', bytes(16), bytes(16), None, None)


def restoring() -> tuple[Desk, Party, int]:
    """Return a cluster with one restored transaction, its client, and the tid."""
    desk = Desk(1)
    client = desk.talk.client()
    client.say(AdoptFacts(0, 0, 0, True))
    write_all(*desk.storages)
    finish(client, begin(client), desk.storages)
    lock(desk.storages[0])
    return desk, client, desk.talk.node.serving.transactions.last_told


def test_the_next_primary_repeats_the_pack_of_the_backup() -> None:
    desk, client, last = restoring()
    client.say(AdoptFacts(last, 0, 0))
    write_all(*desk.storages)
    desk.storages[0].say(PackProgress(desk.table.last_pack, 1000, 0))
    client.say(FinishSeeding(UPSTREAM, last, NO_BUCKETS))
    write(desk.storages[0])
    assert desk.table.follows and not desk.table.last_pack.tid
    desk.change_primary()
    desk.storages[0].say(PackProgress(desk.table.last_pack, 1000, 0))       # as to every primary
    write_all(*desk.storages)
    assert desk.table.last_pack.tid == last


def test_the_epoch_of_an_upstream_that_was_lost_during_the_restore_is_adopted() -> None:
    """After a takeover in a lower epoch, applications would stay away, and it could be fenced."""
    desk, client, last = restoring()
    site = Site(2, bytes(16), False, 1, None)
    client.say(DescribeSite())
    client.say(RelaySite(client.take(DescribeSite.Answer)[0].report._replace(
        cluster='paris', cluster_id=UPSTREAM.cluster_id, site=site), ''))
    desk.talk.now += SITE_FRESH + 1
    client.say(FinishSeeding(UPSTREAM, last, NO_BUCKETS))
    write_all(*desk.storages)
    assert desk.table.follows and desk.table.site == site


@pytest.mark.parametrize('former_upstream, epoch', [(UPSTREAM.cluster_id, 3), (b'x' * 16, 0)],
                         ids=['same', 'other'])
def test_without_a_report_only_an_epoch_of_the_same_pair_is_kept(
        former_upstream: bytes, epoch: int) -> None:
    desk, client, last = restoring()
    former = UPSTREAM._replace(cluster_id=former_upstream, whole=0, ended=bytes(16))
    table = desk.table.with_upstream(former).with_site(Site(3, bytes(16), False, 1, None))
    desk.talk.node.tables.write(table.with_restore(True, table.policies))
    desk.talk.act()
    write_all(*desk.storages)
    client.say(FinishSeeding(UPSTREAM, last, NO_BUCKETS))
    write_all(*desk.storages)
    assert desk.table.follows and desk.table.site.epoch == epoch
