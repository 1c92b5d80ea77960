"""What runs in these tests: a node that answers, at one of the addresses of this machine, and a
client with threads."""
import gc
import socket
import sys
from contextlib import contextmanager
from typing import Any

import pytest

from neo.runtime.threads.threaded import ThreadedNode

from ..needs import need
from .threads import ERRORS
from .toys import Core, Echo, running


@pytest.fixture(autouse=True)
def frozen_heap():
    """`Loop.run` collects garbage at its start and unfreezes the heap at its end.  Without this,
    each run would look at every object of the test session."""
    gc.freeze()


@pytest.fixture(scope='module', autouse=True)
def collected_garbage():
    """Free the garbage that `frozen_heap` has kept."""
    yield
    gc.unfreeze()
    gc.collect()
    gc.freeze()


@pytest.fixture(params=['127.0.0.1', '::1', 'localhost'])
def host(request):
    if request.param == '::1':
        need('IPv6')
        try:
            with socket.socket(socket.AF_INET6) as probe:
                probe.bind(('::1', 0))
        except OSError:
            pytest.skip('this machine has no IPv6')
    return request.param


@pytest.fixture
def echo():
    node: Any = Echo()
    with running(node) as (address, loop, status):
        node.address, node.loop, node.status = address, loop, status
        yield node


@pytest.fixture(scope='module')
def server():
    with running(Echo()) as (address, loop, status):
        yield address
        assert not status, 'the server has failed during one of the tests'


@contextmanager
def threaded_client(server):
    """A ThreadedNode that is closed afterwards."""
    core = Core(server)
    threaded = ThreadedNode(core, **ERRORS)
    yield threaded
    threaded.close()
    assert threaded._released.is_set() and not threaded._waiters and threaded._reader is None
    assert threaded._background is None and not threaded._busy


@pytest.fixture
def client(server):
    with threaded_client(server) as threaded:
        yield threaded


@pytest.fixture
def tiny_switches():
    before = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(before)
