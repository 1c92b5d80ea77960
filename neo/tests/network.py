"""Hosts of a network of their own, on this machine, whose packets get lost where a test wants it.

A host is a network namespace.  All it has is a device whose packets are read and written by another
process (wire.py), which loses those of links that are cut: silently, in one direction or in both,
as cables do.  Root can make that.  Nothing is left behind: namespaces and devices end with who uses
them.

    network = Network(3, names=True)        each host has an /etc/hosts of its own, and no DNS
    network.name({'db1': host})             a name for the present address of a host
    network.move({host: 17})                it has another address; the old one is silent
    network.translate(host, 18, {20000: 10000})     NAT, with a published port and no hairpin
"""
import ctypes
import fcntl
import json
import os
import socket
import struct
import subprocess
import sys
import tempfile
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from ..local.ports import Port
from .forkserver import CLONE_NEWNET, Fork, cover, enter, server
from .needs import need_root

ROOT = Path(__file__).parents[2]
# Nobody else sees it, whatever is used outside.
ADDRESS = '10.83.0.%d'
MASK = '255.255.255.0'
MTU = 9000
# Of linux/if_tun.h and linux/sockios.h.
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454ca, 0x0001, 0x1000
SIOCGIFFLAGS, SIOCSIFFLAGS, IFF_UP = 0x8913, 0x8914, 0x0001
SIOCSIFADDR, SIOCSIFNETMASK, SIOCSIFMTU = 0x8916, 0x891c, 0x8922
DEVICE = b'cable'
# Names come from the hosts file only.
RESOLVER = {'/etc/nsswitch.conf': 'passwd: files\ngroup: files\nhosts: files\n',
            '/etc/host.conf': 'multi on\n', '/etc/hosts': '127.0.0.1 localhost\n'}


def _set_address(address):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        for request, value in (SIOCSIFADDR, address), (SIOCSIFNETMASK, MASK):
            fcntl.ioctl(control, request, struct.pack(
                '16sHH4s8x', DEVICE, socket.AF_INET, 0, socket.inet_aton(value)))


def _device(address):
    """A device of this namespace with that address: what it sends can be read, what is written it
    receives."""
    tun = os.open('/dev/net/tun', os.O_RDWR | os.O_NONBLOCK | os.O_CLOEXEC)
    name = fcntl.ioctl(tun, TUNSETIFF, struct.pack('16sH14x', DEVICE, IFF_TUN | IFF_NO_PI))[:16]
    _set_address(address)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as control:
        fcntl.ioctl(control, SIOCSIFMTU, struct.pack('16si12x', name, MTU))
        for up in name, b'lo':
            flags, = struct.unpack('16xH14x', fcntl.ioctl(
                control, SIOCGIFFLAGS, struct.pack('16sH14x', up, 0)))
            fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack('16sH14x', up, flags | IFF_UP))
    return tun


class NoNetwork(Exception):
    """Who is not root, or has no /dev/net/tun; the message says why."""


class Host:
    """As neo.local.cluster.Machine; `spawn` starts processes there.  `host` is its own address,
    and `public` the one that others see."""

    def __init__(self, number):
        self.number = number
        self.name = 'host%d' % number
        self.host = self.public = ADDRESS % number
        self.ports = {}                 # published -> bound
        self.files = {}                 # path -> the file that its processes see there
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), 'unshare')
        self.device = _device(self.host)
        self._namespace = os.open('/proc/thread-self/ns/net', os.O_RDONLY | os.O_CLOEXEC)
        self.spawn = partial(Fork, network='/proc/%d/fd/%d' % (os.getpid(), self._namespace),
                             files=self.files)

    def __repr__(self):
        return self.name

    def enter(self):
        """This thread uses the network as if it were there."""
        enter(self._namespace)

    def adopt(self):
        """Give this process the host's network and names; a `preexec_fn` for subprocess."""
        self.enter()
        if self.files:
            cover(self.files)

    def own_resolver(self, directory):
        """Let processes that start from now on resolve only the names of `resolve`."""
        for path, text in RESOLVER.items():
            if os.path.exists(path):
                self.files[path] = os.path.join(directory, self.name + '-' + Path(path).name)
                Path(self.files[path]).write_text(text)

    def resolve(self, names):
        """Replace the host's names by `{name: [addresses]}`, also for processes that run."""
        text = RESOLVER['/etc/hosts'] + ''.join(
            '%s %s\n' % (address, name) for name in names for address in names[name])
        # In place, because the file is mounted; in one write, so that it is never seen empty.
        with open(self.files['/etc/hosts'], 'r+b', 0) as file:
            file.write(text.encode().ljust(os.fstat(file.fileno()).st_size, b'\n'))

    def port(self):
        with self.entered():
            return Port(self.host)

    @contextmanager
    def entered(self):
        before = os.open('/proc/thread-self/ns/net', os.O_RDONLY)
        try:
            self.enter()
            yield
        finally:
            enter(before)
            os.close(before)

    def close(self):
        os.close(self.device)
        os.close(self._namespace)


class Network:
    """`hosts`, of which no link is cut at first, and an `operator`, as whom the thread that makes
    it acts until it closes it.  NoNetwork where that can't be done.  With `names`, the processes of
    each host have a hosts file of their own; that thread keeps the usual one."""

    def __init__(self, hosts, names=False):
        need_root()
        server()                        # it is of all tests, and not to be of this network
        self._home = os.open('/proc/thread-self/ns/net', os.O_RDONLY)
        self.hosts = []
        try:
            self._all = [Host(number) for number in range(1, hosts + 2)]
        except OSError as error:
            enter(self._home)
            os.close(self._home)
            raise NoNetwork('no network can be made here: %s' % error)
        *self.hosts, self.operator = self._all
        self.operator.name = 'operator'
        self._cuts, self._names = [], {}
        self._share = 1.0
        self._directory = tempfile.TemporaryDirectory(prefix='neo-names-') if names else None
        for host in self._all if names else ():
            host.own_resolver(self._directory.name)
        devices = [host.device for host in self._all]
        self._wire = subprocess.Popen(
            [sys.executable, '-m', 'neo.tests.wire', *map(str, devices)], pass_fds=devices,
            cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self._rewire()

    def cut(self, links, share=1.0):
        """This `share` of what each `(sender, receiver)` of these hosts sends is lost from now on,
        and nothing else."""
        self._share = share
        self._cuts = [tuple(map(self._all.index, link)) for link in links]
        self._rewire()

    def name(self, names):
        """Add to the names that all hosts resolve.  A name stands for a host's present address, an
        address, or a list of these; an empty list removes it.  It does not follow a `move`."""
        for name, meant in names.items():
            self._names[name] = [getattr(it, 'public', it) for it in (
                meant if isinstance(meant, list) else [meant])]
        for host in self._all:
            host.resolve(self._names)

    def move(self, numbers):
        """Give each host of `{host: number}` the public address that ends with that number, all at
        once, so that they can swap.  Nobody is notified of connections that break."""
        for host, number in numbers.items():
            if host.host == host.public:
                host.host = ADDRESS % number
                with host.entered():
                    _set_address(host.host)
            host.public, host.number = ADDRESS % number, number
        self._rewire()

    def translate(self, host, number, ports):
        """Put a host behind NAT: others reach it only at the address that ends with this number,
        and it cannot reach that address itself.  `ports` are `{published: bound}`."""
        host.public, host.number, host.ports = ADDRESS % number, number, ports
        self._rewire()

    def _rewire(self):
        plugs = [(host.public, host.host, list(host.ports.items())) for host in self._all]
        order = {'cuts': self._cuts, 'share': self._share, 'plugs': plugs}
        self._wire.stdin.write(json.dumps(order).encode() + b'\n')
        self._wire.stdin.flush()
        assert self._wire.stdout.readline(), 'the wire has ended'

    def others(self, *hosts):
        return [host for host in self._all if host not in hosts]

    def close(self):
        self._wire.stdin.close()
        self._wire.stdout.close()
        self._wire.wait()
        for host in self._all:
            host.close()
        if self._directory is not None:
            self._directory.cleanup()
        enter(self._home)
        os.close(self._home)
