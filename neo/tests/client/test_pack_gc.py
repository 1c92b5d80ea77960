"""A client with `pack-gc false` tells the cluster."""

from ...client.core.primary_requests import KEEP, KeepGarbage
from ...client.exception import ClusterUnavailable, RequestRefused
from ...protocol.packets import SetPackGc
from ...protocol.types import ErrorCode
from .conversation import Conversation


def test_it_is_told_as_soon_as_the_cluster_is_there() -> None:
    c = Conversation(wait_timeout=5.0)
    patient, urgent = (c.do('attempt', KeepGarbage(urgent)) for urgent in (False, True))
    c.wait(6)
    assert type(urgent.error) is ClusterUnavailable and not patient.done
    c.up()
    _, answer = c.master.hears(SetPackGc, collects=False)
    answer(SetPackGc.Answer('packs keep garbage'))
    assert patient.done and patient.error is None


def test_there_may_be_nothing_to_tell() -> None:
    c = Conversation()
    c.table = c.table.with_collection(False)
    c.up()
    assert c.do('attempt', KeepGarbage(True)).done and not c.master.heard


def test_a_refusal_is_logged_once_and_the_request_is_repeated() -> None:
    c = Conversation()
    c.up()
    told = c.do('attempt', KeepGarbage(True))
    c.master.refuses(SetPackGc, ErrorCode.REFUSED, 'some reason')
    assert type(told.error) is RequestRefused
    for _ in range(2):
        c.fire(KEEP)
        c.master.refuses(SetPackGc, ErrorCode.REFUSED, 'some reason')
    assert len([line for line in c.logged if 'some reason' in str(line)]) == 1
    child = Conversation(former=c.client)
    child.up(id='C2')
    child.master.hears(SetPackGc)
    c.fire(KEEP)
    _, answer = c.master.hears(SetPackGc, collects=False)
    answer(SetPackGc.Answer('packs keep garbage'))
    assert KEEP not in c.timers


def test_who_takes_the_place_of_a_client_tells_what_it_could_not() -> None:
    """As in the workers of a server that was started before the cluster."""
    parent = Conversation()
    parent.do('attempt', KeepGarbage(False))
    child = Conversation(former=parent.client)
    child.up(id='C2')
    _, answer = child.master.hears(SetPackGc, collects=False)
    answer(SetPackGc.Answer('packs keep garbage'))
    successor = Conversation(former=child.client)
    successor.up(id='C3')
    assert not successor.master.heard           # the operator may have changed it since then


def test_a_mounted_database_is_named_in_every_repetition() -> None:
    """Without the name, the request would override an operator's `pack-gc true`."""
    c = Conversation()
    c.up()
    c.do('attempt', KeepGarbage(True, mounted='archive'))
    c.master.refuses(SetPackGc, ErrorCode.REFUSED, 'some reason')
    c.fire(KEEP)
    c.master.hears(SetPackGc, mounted='archive')
    child = Conversation(former=c.client)
    child.up(id='C2')
    child.master.hears(SetPackGc, mounted='archive')
