"""What an accepted loss does not cover, and for how long it is listed."""
import time

from neo.backup.source.salvage import TransactionsPage
from neo.client.exception import RequestRefused
from neo.protocol.packets import ListTransactions
from neo.protocol.types import ErrorCode

from ..client.conversation import Conversation
from .sites import Site
from .test_losses import lose


def test_a_copy_that_fails_otherwise_does_not_count_as_corrupt() -> None:
    talk = Conversation(storages=2, partitions=1, replicas=1)
    one, two = talk.up(last_tid=10)
    page = talk.do('attempt', TransactionsPage(ListTransactions(0, 11, (0,), True)))
    _, answer = one.hears(ListTransactions)
    answer(ListTransactions.Answer((), 6, 5))
    two.refuses(ListTransactions, ErrorCode.REFUSED)
    assert isinstance(page.error, RequestRefused)


def test_an_earlier_revision_does_not_expire_a_loss(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: b'previous'})
    lose(site, 'oid = 1 AND tid = %d' % site.commit({0: b'root 1', 1: b'lost'}))
    site.back_up('--lost-blobs')
    site.pack()
    site.commit({2: b'later'})
    site.back_up()
    site.expire(time.time() + 1)
    assert any('have expired' in line for line in site.said)
    assert '--lost-blobs' in site.refused()
