"""The real neoctl, from its parser to its output, against nodes in virtual time.

    neoctl = Simulated(sim)                     # or Stepped(talk, storages)
    neoctl(*advised(neoctl.advice(), 'Run `neoctl tweak`'))

A command that opens a client or a bucket fails before it has a socket (offline.py).  So
`set keep-history` runs without its preview.
"""
import io
import time
from collections.abc import Iterable
from contextlib import redirect_stderr, redirect_stdout
from random import Random
from typing import Any, NamedTuple

from neo.admin.node import Admin
from neo.cluster.monitoring import health
from neo.cluster.nodes import events
from neo.ctl.node import Ctl
from neo.protocol.packets import DescribeCluster, PlanHistory
from neo.runtime.ask import TIMEOUT, NoAnswer, NotReady, succeeded
from neo.scripts.neoctl import execute

from ..consenting import with_yes
from ..master.conversation import CLUSTER, answer_pings, write_all
from ..script.driven import Driven, Party
from .offline import offline

# Virtual seconds before each repetition of a request: neoctl itself polls in real time.
PAUSES = 0, .5, 2, 5, 10, 20, 40, 80, 160


class Result(NamedTuple):
    status: int
    output: str                 # with the errors


class Neoctl:

    def __call__(self, *words: str) -> str:
        """Run a command that must succeed, and return its output."""
        status, output = self.run(*words)
        assert status == 0, 'neoctl %s: %s' % (' '.join(words), output)
        return output

    def refused(self, *words: str) -> str:
        status, output = self.run(*words)
        assert status != 0, 'neoctl %s: %s' % (' '.join(words), output)
        return output

    def run(self, *words: str, terminal: io.StringIO | None = None) -> Result:
        output = terminal or io.StringIO()
        typed = list(words) if terminal else with_yes(*words)
        with offline(), redirect_stdout(output), redirect_stderr(output):
            try:
                status = execute(typed, lambda _, timeout, *more: _Admins(self, timeout))
            except SystemExit as leaving:
                status = leaving.code
        return Result(status, output.getvalue().strip())

    def advice(self) -> str:
        """Return the recommended actions of the status page and of alerts."""
        return '\n'.join(health.advice(self.ask(DescribeCluster())))

    def problems(self) -> str:
        return '\n'.join(text for _, text in health.problems(self.ask(DescribeCluster())))

    def ask(self, request: Any) -> Any:
        """Return the answer, or raise NoAnswer."""
        raise NotImplementedError

    def wait(self, seconds: float) -> None:
        raise NotImplementedError


class _Admins:
    """Sends the requests of one command, and lets time pass while it polls."""

    def __init__(self, neoctl: Neoctl, timeout: float | None) -> None:
        self._neoctl = neoctl
        self.until = None if timeout is None else time.monotonic() + timeout
        self._last: type | None = None
        self._repeats = 0

    def __call__(self, request: Any) -> Any:
        if type(request) is PlanHistory:
            raise NoAnswer('the preview needs real daemons')
        self._repeats = self._repeats + 1 if type(request) is self._last else 0
        self._last = type(request)
        assert self._repeats < len(PAUSES), 'the command does not end'
        with offline(False):    # simulated workers are threads
            self._neoctl.wait(PAUSES[self._repeats])
            try:
                return self._neoctl.ask(request)
            except NotReady as refusal:
                if self._repeats < len(PAUSES) - 1:
                    raise
                # neoctl would have given up by now, but its own deadline is in real time.
                raise NoAnswer(str(refusal)) from refusal


class Simulated(Neoctl):
    """Asks the admin node of a Simulation, from the machine `name`."""

    def __init__(self, sim: Any) -> None:
        self.sim = sim
        self.name = 'O%d%s' % (len(sim.world.machines), sim.admin[0])
        self._request = None
        self._ended: list[Any] = []
        sim.add_operator(self.name, lambda _, rnd: Ctl(rnd, sim.admin, self._request),
                         self._ended.append)

    def ask(self, request: Any) -> Any:
        self._request = request
        self.sim.world.start(self.name)
        assert self.sim.run_for(2 * TIMEOUT, lambda: self._ended)
        return succeeded(self._ended.pop().node).result

    def wait(self, seconds: float) -> None:
        self.sim.run_for(seconds)


class Stepped(Neoctl):
    """Asks the master of a Conversation through a real admin node, which stays connected.
    Meanwhile, those of `storages` that are connected write each table, and answer pings."""

    def __init__(self, talk: Any, storages: Iterable[Any] = ()) -> None:
        self.talk, self.storages = talk, storages
        self._links: list[tuple[Party, Party]] = []
        admin = Admin(Random(2), CLUSTER, [talk.node.address], ('127.0.0.1', 9999))
        self._admin = self._connect(admin, talk)

    def ask(self, request: Any) -> Any:
        self._deliver()
        ctl = self._connect(Ctl(Random(3), self._admin.node.address, request), self._admin).node
        assert ctl.result is not None or ctl.failure, 'the master has not answered'
        return succeeded(ctl).result

    def wait(self, seconds: float) -> None:
        if seconds:
            self.talk.wait(seconds)

    def _connect(self, node: Any, server: Driven) -> Driven:
        client = Driven(node, self.talk.now)
        client.start()
        near, far = Party(client, 1), Party(server, len(server.parties) + 1)
        client.parties[near.connection], server.parties[far.connection] = near, far
        self._links += (near, far), (far, near)
        server.step(events.Accepted(far.connection, None))
        client.step(events.Connected(near.connection, client.connecting.pop()))
        self._deliver()
        return client

    def _deliver(self) -> None:
        while any(source.heard for source, _ in self._links):
            for source, target in self._links:
                target.driven.now = self.talk.now
                while source.heard:
                    target.say(*source.heard.pop(0))
            connected = [storage for storage in self.storages if storage.open]
            write_all(*connected)
            answer_pings(*connected)
