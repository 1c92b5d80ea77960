"""Which core is in use, without any cluster."""
import random
from contextlib import closing

import pytest

from ...client.core.client import Client
from ...client.exception import StorageClosed
from ...client.session.threads import ThreadAccess
from ...local.ports import Port
from ..alarms import before_line


def ignore(*_, **__):
    pass


@pytest.fixture
def masters():
    """Nobody listens there."""
    with closing(Port()) as port:
        yield [(port.host, port.number)]


def test_closed_by_a_signal_handler_while_a_core_is_replaced(masters):
    """Whatever it comes between, nothing is opened anew."""
    number, struck = 0, True
    while struck:
        number += 1
        access = ThreadAccess(lambda: Client(random.Random(1), 'test', masters), ignore)
        with pytest.raises(ZeroDivisionError):
            access.session.call(lambda: 1 / 0)
        with before_line(number, ThreadAccess._replace.__code__.__eq__, access.close) as struck:
            try:
                access.current()
            except StorageClosed:
                pass
        if struck:
            with pytest.raises(StorageClosed):
                access.call(lambda core: None)
        access.close()
    assert number > 5
