"""Lets a machine with a network of its own reach a test's server on its loopback interface."""
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Thread
from urllib.parse import urlsplit

LOOPBACK = '127.0.0.1'


@contextmanager
def forwarded(endpoint: str, enter_machine: Callable[[], object]) -> Iterator[None]:
    """Make `endpoint`, in this thread's network, work in the one that `enter_machine` enters."""
    address = LOOPBACK, urlsplit(endpoint).port or 80
    with ThreadPoolExecutor(1, initializer=enter_machine) as inside:
        listener = inside.submit(socket.create_server, address).result()
    with listener:
        Thread(target=_accept, args=(listener, address), daemon=True).start()
        try:
            yield
        finally:
            listener.shutdown(socket.SHUT_RDWR)


def _accept(listener: socket.socket, address: tuple[str, int]) -> None:
    with suppress(OSError):
        while True:
            Thread(target=_relay, args=(listener.accept()[0], address), daemon=True).start()


def _relay(client: socket.socket, address: tuple[str, int]) -> None:
    with client, suppress(OSError), socket.create_connection(address) as server:
        answers = Thread(target=_copy, args=(server, client), daemon=True)
        answers.start()
        _copy(client, server)
        answers.join()


def _copy(source: socket.socket, destination: socket.socket) -> None:
    with suppress(OSError):
        destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while data := source.recv(1 << 16):
            destination.sendall(data)
    with suppress(OSError):
        destination.shutdown(socket.SHUT_WR)
