"""What the nodes that are already up reveal: their CA, their clocks and the cluster's state."""
import os
import socket
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from typing import Any

from ...cluster.addresses import is_loopback, parse_list, readable
from ...cluster.formatting import duration
from ...configuration.conf_syntax import DEFAULT, UsageError, parse_sections
from ...protocol.limits import CLOCK_TOLERANCE
from ...protocol.packets import DescribeCluster, SetMaintenance
from ...protocol.types import ClusterState, NodeInfo, NodeKind
from ...runtime.ask import NoAnswer, ask, choose
from ...runtime.network.host_addresses import Address
from ...runtime.security.tls import Certificates, Session
from ..bundles.bundle import Bundle
from ..bundles.config_files import ETC
from ..bundles.layout import ADMIN, MASTER, STORAGE
from .restarts import nodes_of, obstacle

TIMEOUT = 5.0                   # seconds for each node
CLOCK_NOTICE = 5.0              # seconds between two clocks that are worth a note
MAINTENANCE = 60                # seconds; it expires by itself, so nothing is left to undo


def describe(admins: Iterable[Address], certificates: Certificates | None
             ) -> DescribeCluster.Answer | None:
    """Return the first description of a running cluster, or else any, or None without an answer."""
    best = None
    for address in admins:
        try:
            found: DescribeCluster.Answer = ask(address, DescribeCluster(), TIMEOUT, certificates)
        except NoAnswer:
            continue
        if found.state == ClusterState.RUNNING and not found.reason:
            return found
        best = best or found
    return best


def greet(address: Address, session: Session) -> bool:
    """Run a handshake with the node at this address, and return whether it has succeeded."""
    with suppress(OSError), socket.create_connection(address, TIMEOUT) as connection:
        reply = session.seal(b'')
        while session.fault is None:
            connection.sendall(reply)
            data = connection.recv(1 << 16)
            if not data:
                break
            opened, reply = session.open(data)
            if opened:
                return True
    return False


def installed_admins() -> list[Address]:
    """Return the admin node of each machine, according to the bundle that is installed."""
    monitor = ETC + '/monitor.conf'
    with suppress(OSError):
        admins = parse_sections(monitor, Path(monitor).read_bytes())[DEFAULT].get('admin', '')
        return list(parse_list(admins.replace(',', ' ')))
    return []


class Peers:
    """Connects with the certificate at `paths` in a bundle, copied to a private `directory`."""

    def __init__(self, bundle: Bundle, paths: dict[str, str], directory: str) -> None:
        self._layout, self._host = bundle.layout, bundle.host
        self.refusals: dict[Address, str] = {}
        others = [admin for admin in installed_admins() if admin[0] not in self._layout.hosts]
        self.removed = [host for host, _ in others if not is_loopback(host)]
        # Until its nodes have restarted, a machine that gets a real name answers only there.
        self._before_rename = [admin for admin in others if is_loopback(admin[0])]
        self.files: dict[str, Any] = {key: os.path.join(directory, key) for key in paths}
        for key, path in paths.items():
            Path(self.files[key]).write_bytes(bundle.files[path])
        self.certificates = Certificates(self.files['ca'], self.files['cert'], self.files['key'])

    def why_nodes_stay(self, found: DescribeCluster.Answer, nodes: list[NodeInfo],
                       may_pause: bool) -> str | None:
        """Return why these nodes cannot stop now, or None.  If another machine is bypassed,
        announce their maintenance, so that it catches up."""
        why = obstacle(found, nodes, may_pause)
        ids = {node.id for node in nodes}
        if why and found.table and not ids.issuperset(found.set_aside):
            announced = {window.node for window in found.table.maintenance}
            with suppress(NoAnswer):    # the caller tries again
                for id in sorted(ids - announced):
                    admin = choose(self.admins(), TIMEOUT, self.certificates)
                    ask(admin, SetMaintenance(id, MAINTENANCE), certificates=self.certificates)
        return why

    def greets(self, address: Address) -> bool:
        """Return whether a node answers there, and both sides accept the other's certificate."""
        self.refusals.pop(address, None)
        session = self.certificates.session(address[0])
        if greet(address, session):
            return True
        if session.fault is not None:
            self.refusals[address] = 'the node at %s does not fit this bundle (%s)' % (
                readable(address), session.fault)
        return False

    def survey(self, hosts: list[str], is_first: bool) -> tuple[list[str], list[str]]:
        """Return the hosts that are up, and notes on those with unfit certificates.  These refuse
        only a first installation that fits nobody: a renewal must go on after others expired."""
        absent = self.absent(hosts)
        present = [host for host in hosts if host not in absent]
        notes = sorted(self.refusals.values())
        if notes and is_first and not present:
            raise UsageError('%s: install bundles of the same `neoctl init` everywhere, and check'
                             ' the clocks' % notes[0])
        return present, notes

    def absent(self, hosts: list[str]) -> list[str]:
        """Return the hosts whose storage does not answer."""
        with ThreadPoolExecutor(16) as pool:
            answers = pool.map(self.greets, [self._layout.address(host, STORAGE) for host in hosts])
            return [host for host, answered in zip(hosts, answers) if not answered]

    def admins(self) -> list[Address]:
        """Return all admin nodes, beginning with that of this machine."""
        hosts = sorted(self._layout.hosts, key=lambda host: host != self._host)
        return [*self._before_rename, *[self._layout.address(host, ADMIN) for host in hosts]]

    @staticmethod
    def former_name(found: DescribeCluster.Answer) -> str | None:
        """Return the loopback name under which the master runs, if it does."""
        return next((node.address.host for node in found.nodes if node.kind == NodeKind.MASTER
                     and node.address and is_loopback(node.address.host)), None)

    def describe(self, admin: Address | None = None) -> DescribeCluster.Answer | None:
        """Ask this admin node, or else all of them.  No restart may rely on a removed machine."""
        found = describe([admin] if admin else self.admins(), self.certificates)
        if found is not None:
            removed = [node for host in self.removed for node in nodes_of(found, host)]
            found.nodes = tuple(node._replace(refused=node.refused or node in removed)
                                for node in found.nodes)
        return found

    def master_on(self, host: str) -> str | None:
        """Return the id of this host's master in the cluster, or None.  Raises UsageError."""
        address = self._layout.address(host, MASTER)
        found = self.describe()
        if found is not None and found.state == ClusterState.RUNNING:
            return next((node.id for node in found.nodes
                         if node.kind == NodeKind.MASTER and node.address == address), None)
        raise UsageError('the bundle has no master for %s, and the cluster cannot confirm that it'
                         ' was dropped: repeat this command when the cluster is running' % host)

    def compare_clocks(self, hosts: list[str]) -> list[str]:
        """Return notes on these hosts' clocks, or raise UsageError if one is far from ours."""
        notes = []
        for host in hosts:
            before = time.time()
            try:
                theirs = ask(self._layout.address(host, ADMIN), DescribeCluster(), TIMEOUT,
                             self.certificates).clock
            except NoAnswer:
                continue
            notes += compare_clock(host, theirs, before, time.time()) if theirs else []
        return notes


def compare_clock(host: str, theirs: float, asked: float, answered: float) -> list[str]:
    """Judge a time that a host has read between two readings of our clock."""
    apart = max(asked - theirs, theirs - answered)
    if apart <= CLOCK_NOTICE:
        return []
    text = ('the clocks of this machine and %s differ by %s: synchronize both, as with `timedatectl'
            ' set-ntp true`' % (host, duration(int(apart))))
    if apart > CLOCK_TOLERANCE:
        raise UsageError(text)
    return [text]
