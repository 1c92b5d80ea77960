"""A private network with a given round-trip time, for tools/bench.  It needs root.

Each host is a network namespace with a TUN device, and relay.c passes the packets on after a delay.
Unlike netem, that needs no optional queueing discipline in the kernel.
"""
import ctypes
import fcntl
import os
import socket
import struct
import subprocess
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from statistics import median

from .peers import BenchError, end_with_parent

HOSTS = CLIENTS, SERVER, STORAGES = '10.0.0.1', '10.0.0.2', '10.0.0.3'
MTU = 16384                 # as in relay.c
PINGS = 100
CLONE_NEWNET = 0x40000000
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454ca, 0x1, 0x1000
NAMESPACE = '/proc/thread-self/ns/net'
LIBC = ctypes.CDLL(None, use_errno=True)


def checked(result: int) -> None:
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextmanager
def restoring_namespace() -> Iterator[None]:
    with open(NAMESPACE, 'rb') as before:
        try:
            yield
        finally:
            checked(LIBC.setns(before.fileno(), CLONE_NEWNET))


class Network:
    """`round_trip` is the measured time between two hosts, in seconds."""

    def __init__(self, relay: str, round_trip: float) -> None:
        self._stack = ExitStack()
        self._namespaces: dict[str, int] = {}
        try:
            devices = [self._add_host(host) for host in HOSTS]
            # Waking the relay takes time too: measure how much, and delay that much less.
            with self._relay(relay, round_trip / 2, devices):
                overhead = min(self._pings()) - round_trip
            self._stack.enter_context(
                self._relay(relay, max(round_trip / 2, round_trip - overhead) / 2, devices))
            self.round_trip = median(self._pings())
        except (OSError, subprocess.CalledProcessError) as e:
            self.close()
            raise BenchError('cannot create a network, which needs root, /dev/net/tun and the'
                             ' command ip: %s' % e) from None

    def close(self) -> None:
        self._stack.close()

    @contextmanager
    def on(self, host: str) -> Iterator[None]:
        """Create this thread's new sockets and processes on that host."""
        with restoring_namespace():
            checked(LIBC.setns(self._namespaces[host], CLONE_NEWNET))
            yield

    def _open(self, path: str, flags: int) -> int:
        fd = os.open(path, flags)
        self._stack.callback(os.close, fd)
        return fd

    def _add_host(self, host: str) -> int:
        with restoring_namespace():
            checked(LIBC.unshare(CLONE_NEWNET))
            self._namespaces[host] = self._open(NAMESPACE, os.O_RDONLY)
            device = self._open('/dev/net/tun', os.O_RDWR)
            fcntl.ioctl(device, TUNSETIFF, struct.pack('16sH22x', b'bench', IFF_TUN | IFF_NO_PI))
            subprocess.run(['ip', '-batch', '-'], check=True, text=True, input=(
                'link set lo up\naddress add %s/24 dev bench\nlink set bench mtu %d up\n'
                % (host, MTU)))
            return device

    @contextmanager
    def _relay(self, program: str, delay: float, devices: list[int]) -> Iterator[None]:
        with subprocess.Popen([program, '%.0f' % (1e6 * delay), *map(str, devices)],
                              pass_fds=devices, preexec_fn=end_with_parent) as relay:
            try:
                yield
            finally:
                relay.kill()

    def _pings(self) -> list[float]:
        """Return the seconds of some round trips over TCP."""
        with self.on(SERVER):
            listener = socket.create_server((SERVER, 0))
        with listener, self.on(CLIENTS), \
                socket.create_connection(listener.getsockname(), 10) as near, \
                listener.accept()[0] as far:
            far.settimeout(10)
            times = []
            for _ in range(PINGS):
                start = time.perf_counter()
                near.send(b'?')
                far.send(far.recv(1))
                near.recv(1)
                times.append(time.perf_counter() - start)
        return times
