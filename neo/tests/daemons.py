"""Clusters of real daemons for tests, cheap enough for each test to have its own.

    with Cluster(storages=2, replicas=1) as cluster:
        storage = cluster.client()

Everything listens on 127.0.0.1, lives in one temporary folder, and ends with the cluster.
"""
import shutil
import signal
import tempfile
from collections import deque
from weakref import WeakSet

from ..cluster.ids import time_of
from ..cluster.placement import MODULO
from ..local.cluster import LocalCluster
from ..local.process import Process, poll
from ..protocol.packets import SetPackMetadata, SetPolicy
from .consenting import with_yes
from .databases import EVERYTHING, server
from .forkserver import Fork
from .needs import CLUSTER, need
from .servers.mariadb import in_memory

DEADLINE = 30.0
EAGER = 0.5                     # seconds, after which a wait polls less often
SLOW_POLL = 0.05
TOLD = 15                       # lines of the log of a daemon, where a test has failed

_open = WeakSet()               # Clusters
_closed = deque(maxlen=1)       # what the daemons of the last ones have logged


def wait_for(condition, what, deadline=DEADLINE, interval=None):
    """Poll until `condition()` is true, and give what it gave.  To catch a state that lasts only
    briefly, give an `interval`."""
    if interval is None:
        result = poll(condition, EAGER) or poll(condition, deadline - EAGER, SLOW_POLL)
    else:
        result = poll(condition, deadline, interval)
    if not result:
        raise AssertionError('not within %.0f s: %s' % (deadline, what))
    return result


def sync_with_primary(storage):
    """Wait until a Storage has received all that the primary has sent to it, and reads show it."""
    access = storage._access
    access.deliver_until(access.run(lambda core: core.sync()))


def after_last_commit(storage):
    """Return a Unix time between the last commit and the next one.  `time.time()` would not do:
    a running master ignores the steps by which some virtual machines correct their clock."""
    return time_of(int.from_bytes(storage.lastTransaction(), 'big')) + 1e-5


def last_words():
    """What the daemons have logged last: of the clusters that run, and of the one closed last."""
    return '\n'.join([*_closed, *[cluster.last_words() for cluster in _open]])


class Cluster(LocalCluster):
    """A LocalCluster of processes that are forked, which need not be waited for; if there is a
    `network`, the masters and the storages are on its hosts, and the rest is at its operator.
    Storages of the numbers in `mysql`, from 1 on, have their data in MariaDB; None: see
    databases.py.  `spawn` starts processes in another way (see LocalCluster).

    Where storages hold different partitions, the `placement` is modulo unless it is given: a test
    has few objects, and they have to reach all storages.  Other clusters get the usual default."""

    def __init__(self, storages=1, replicas=0, partitions=12, name='test', admin=False,
                 start=True, databases=None, directory=None, masters=1, network=None, mysql=None,
                 spawn=Fork, tls=None, placement=None, cluster_version=None):
        need(CLUSTER)
        self._own_directory = None if directory else tempfile.mkdtemp(
            prefix='neo-', dir=in_memory())
        # Does each storage hold everything?
        self.replicated = storages == replicas + 1
        if not self.replicated:
            placement = placement or MODULO
        self._is_insecure = network is not None and not tls
        self._clients = []
        self.options = {}               # of clients, unless they are given others
        self.others = []                # processes to be ended with the cluster
        if mysql is None:
            mysql = range(1, storages + 1) if EVERYTHING and databases is None else ()
        self._served = {number: server().database() for number in mysql}
        super().__init__(directory or self._own_directory, storages, replicas, partitions, name,
                         admin=admin, databases=databases, masters=masters, tls=tls,
                         placement=placement, cluster_version=cluster_version,
                         **self._where(network, spawn))
        _open.add(self)
        try:
            if start:
                self.start()
        except BaseException:
            self.close()
            raise

    @staticmethod
    def _where(network, spawn):
        if network is None:
            return {'spawn': spawn}
        return {'host': network.operator.host, 'spawn': network.operator.spawn,
                'machines': network.hosts}

    def daemon(self, command, name, *options, machine=None):
        if self._is_insecure:
            options += '--insecure',
        return super().daemon(command, name, *options, machine=machine)

    def database(self, number):
        return self._served.get(number) or super().database(number)

    def close(self):
        """End everything, however it goes."""
        self.close_clients()
        for process in self.others:
            process.signal(signal.SIGKILL)
        super().close()
        if self in _open:               # it may be closed twice
            _open.discard(self)
            _closed.append(self.last_words())
        for process in self.others:
            process.wait()
        while self._served:
            server().empty(self._served.popitem()[1])
        if self._own_directory:
            shutil.rmtree(self._own_directory, ignore_errors=True)

    def __enter__(self):
        return self

    def last_words(self):
        return '\n'.join(['%s:\n%s' % (daemon.name, daemon.tail(TOLD)) for daemon in self.daemons])

    # -- who uses it --------------------------------------------------------------------------
    def close_clients(self):
        for client in self._clients:
            client.close()

    def client(self, **options):
        """A new Storage, which is closed with the cluster."""
        from ..client.Storage import Storage
        storage = Storage(**{'master_nodes': self.masters, 'name': self.name, **self.options,
                             **options})
        self._clients.append(storage)
        return storage

    def inform_clients(self):
        """Let the open clients learn of a changed setting, which neoctl does not wait for."""
        for client in self._clients:
            if not client._access.closed:
                sync_with_primary(client)

    def process(self, name, module, *arguments, machine=None):
        """Start `module.main()`, to be ended with the cluster."""
        process = Process(name, module, arguments, self.directory, (machine or self.here).spawn)
        self.others.append(process)
        return process.start()

    def drop_policies(self):
        """Turn off the policies of a new cluster."""
        for request in (SetPolicy('rebuild-after', None), SetPolicy('check-every', None),
                        SetPackMetadata(False)):
            self.ask(request)

    def ctl(self, *arguments):
        """What neoctl prints, and its exit status."""
        name = 'ctl%d' % len(self.others)
        if name in getattr(self.here.spawn, 'upgraded', [name]):    # older releases do not wait
            arguments = with_yes(*arguments)
        process = self.process(name, 'neo.scripts.neoctl', '-a', self.admin_port, *arguments)
        status = process.wait()
        return process.log().strip(), status

    def wait_log(self, daemon, text, times=1):
        wait_for(lambda: daemon.log().count(text) >= times,
                 '%r in the log of %s' % (text, daemon.name))

    def wait_state(self, state, deadline=DEADLINE):
        wait_for(lambda: self.ctl('print', 'cluster')[0] == state, 'cluster is ' + state,
                 deadline, 0.02)
