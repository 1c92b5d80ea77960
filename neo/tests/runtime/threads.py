"""Calls of a ThreadedNode by many threads, and what helps to look at them."""
import os
import threading

from neo.protocol.packets import Load, Ping, TakeOids
from neo.runtime.threads.threaded import ThreadedNode

from ..needs import PROC
from .peer import Peer
from .toys import Core


class Closed(Exception):
    pass


class Lost(Exception):
    pass


class Reentered(Exception):
    pass


ERRORS = dict(closed=Closed, lost=Lost, reentered=Reentered)


def load(client, size):
    return len(client.run(client.node.request, Load(size, 1)).result.data)


def in_threads(count, function, *args):
    """Run it in so many threads at once; gives what was raised."""
    errors = []

    def run(number):
        try:
            function(number, *args)
        except BaseException as error:
            errors.append(error)
    threads = [threading.Thread(target=run, args=(n,), daemon=True) for n in range(count)]
    for thread in threads:
        thread.start()
    return threads, errors


def join(threads):
    for thread in threads:
        thread.join(30)
        assert not thread.is_alive()


def hears(server, tell=None, **options):
    core = Core(server)
    if tell is not None:
        options.update(news=lambda: core.invalidations, tell=lambda: tell(core, threaded))
    threaded: ThreadedNode = ThreadedNode(core, **ERRORS, **options)
    threaded.run(core.request, Ping())
    return core, threaded


def invalidate(server, count):
    with Peer(server) as peer:
        peer.send(TakeOids(count), 1)
        for _packet, request_id in peer.packets():
            if request_id:
                return


def running_threads():
    return len(os.listdir(PROC + '/self/task'))
