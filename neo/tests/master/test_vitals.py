"""What daemons say of their processes is collected for who asks."""
from typing import Any

from neo.master.activity import PAUSE
from neo.protocol.packets import DescribeVitals, TellVitals
from neo.protocol.types import Vitals

from .conversation import running

SAID = Vitals('S9', '2.1', 5, 4, 3, 2, 1)


def describe(talk: Any, admin: Any) -> Any:
    talk.now += PAUSE
    admin.say(DescribeVitals())
    return admin.take(DescribeVitals.Answer)[0].nodes


def test_each_speaks_of_itself_as_long_as_it_is_there() -> None:
    talk, (storage,) = running()
    admin = talk.admin()
    assert not storage.hears(TellVitals) and describe(talk, admin) == ()
    storage.reply(TellVitals, SAID)
    assert describe(talk, admin) == (SAID._replace(node='S1'),)
    admin.take(TellVitals)
    assert not admin.hears(TellVitals)      # who does not answer is not asked again
    talk.node.part(talk.node.members.storages['S1'], 'it has gone')
    talk.act()
    assert describe(talk, admin) == ()
