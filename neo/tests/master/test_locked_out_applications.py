"""The primary reports applications that know more than it does, and so do not use it."""
from typing import Any

from ...cluster.nodes.roles import WATCHER
from ...master.locked_out import FORGET, GRACE
from ...protocol.packets import NodesChanged, RefusePrimary
from ...protocol.types import NodeKind
from ...protocol.versions import NEO_2_7
from .conversation import running


def condition(admin: Any) -> str:
    text = ''
    while admin.hears(NodesChanged):
        for info in admin.take(NodesChanged)[0].nodes:
            if info.id == 'M1':
                text = info.condition
    return text


def test_an_older_client_is_recognized_by_its_term() -> None:
    talk, _ = running()
    talk.client(name='zope1', term=9, version=NEO_2_7).leave()
    assert not condition(talk.admin())          # a replaced primary soon learns of its successor
    talk.wait(GRACE)
    talk.client(name='zope1', term=9, version=NEO_2_7).leave()
    talk.client(name='zope2', term=talk.node.term, version=NEO_2_7)
    assert condition(talk.admin()).startswith('applications are locked out (zope1)')


def test_the_warning_ends_with_the_attempts() -> None:
    talk, _ = running()
    for _ in range(2):
        talk.client().say(RefusePrimary('zope1'))
        talk.wait(GRACE)
    assert 'zope1' in condition(talk.admin())
    talk.wait(FORGET)
    assert not condition(talk.admin())


def test_an_application_with_two_sites_refuses_as_a_watcher() -> None:
    talk, _ = running()
    for _ in range(2):
        talk.wait(GRACE)
        talk.arrive(NodeKind.CLIENT, database=WATCHER).say(RefusePrimary('zope1'))
    assert 'zope1' in condition(talk.admin())
