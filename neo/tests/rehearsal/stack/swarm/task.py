"""The life of one task: its container starts, passes or fails its health checks, and stops."""
import enum
import json
import os
import secrets
import select
import subprocess
import threading
import time

from .services import STATE, Health, Service, podman

NETWORK = 'swarm'
GOSSIP_DELAY = 2.0      # seconds that Swarm waits between unrouting a task and stopping it
DRAIN_TIMEOUT = 30.0
ESTABLISHED = '01'      # in /proc/net/tcp


class State(enum.Enum):
    STARTING = enum.auto()
    RUNNING = enum.auto()       # only such a task gets connections
    STOPPING = enum.auto()
    ENDED = enum.auto()


class Task:

    def __init__(self, service: Service, slot: int) -> None:
        self.service = service
        self.slot = slot
        self.hostname = secrets.token_hex(6)
        self.name = '%s.%d.%s' % (service.name, slot, self.hostname)
        self.hosts_file = STATE / 'hosts' / self.hostname
        self.address = ''
        self.state = State.STARTING
        self.changed_at = time.monotonic()
        self.is_dismissed = False
        self._is_unhealthy = False
        self._pid = 0

    def start(self) -> None:
        self.hosts_file.parent.mkdir(exist_ok=True)
        self.hosts_file.touch()
        threading.Thread(target=self._live, daemon=True).start()

    def _log(self, text: str) -> None:
        print('%.1f %s %s' % (time.time(), self.name, text), flush=True)

    def _enter(self, state: State) -> None:
        self.changed_at = time.monotonic()
        self.state = state
        self._log(state.name.lower())

    def _live(self) -> None:
        self._log('starting')
        try:
            self._run_container()
            if self._pid:
                self._watch()
            self._log('exited with ' + podman('wait', self.name).strip())
        finally:
            self._enter(State.ENDED)

    def _run_container(self) -> None:
        template = self.service.template
        podman('run', '--detach', '--name', self.name, '--hostname', self.hostname,
               '--label', 'com.docker.swarm.service.name=' + self.service.name,
               '--network', NETWORK, '--dns=none', '--no-hosts', '--no-healthcheck',
               '--volume', '%s:/etc/hosts:ro' % self.hosts_file,
               *template.options, template.image, *template.command)
        container, = json.loads(podman('container', 'inspect', self.name))
        self.address = container['NetworkSettings']['Networks'][NETWORK]['IPAddress']
        self._pid = container['State']['Pid']

    def _watch(self) -> None:
        """Return when the container has exited, or stop it if it is unhealthy or dismissed."""
        try:
            process = os.pidfd_open(self._pid)
        except ProcessLookupError:
            return
        if health := self.service.template.health:
            threading.Thread(target=self._check_health, args=(health,), daemon=True).start()
        else:
            self._enter(State.RUNNING)
        while not (self.is_dismissed or self._is_unhealthy):
            if select.select([process], [], [], 0.1)[0]:
                self._enter(State.STOPPING)
                break
        else:
            self._stop()
        os.close(process)

    def _stop(self) -> None:
        self._enter(State.STOPPING)
        time.sleep(GOSSIP_DELAY)
        # On a busy computer, Plone may need longer than that for a request.
        deadline = time.monotonic() + DRAIN_TIMEOUT
        while self.is_dismissed and self._has_visitors() and time.monotonic() < deadline:
            time.sleep(0.2)
        self._log('signalled')
        podman('stop', '--time', '%d' % self.service.template.stop_grace_period, self.name)

    def _has_visitors(self) -> bool:
        ports = tuple(':%04X' % target for _, target in self.service.ports)
        try:
            with open('/proc/%d/net/tcp' % self._pid) as table:
                rows = [line.split() for line in table]
        except OSError:
            return False
        return any(local.endswith(ports) and state == ESTABLISHED
                   for _, local, _, state, *_ in rows)

    def _check_health(self, health: Health) -> None:
        """As in Docker, each pause begins when a check ends, and one precedes the first check."""
        start_period_end = time.monotonic() + health.start_period
        failures = 0

        def is_in_start_period() -> bool:
            return self.state is State.STARTING and time.monotonic() < start_period_end

        while failures < health.retries:
            time.sleep(health.start_interval if is_in_start_period() else health.interval)
            if self.state in (State.STOPPING, State.ENDED):
                return
            is_excused = is_in_start_period()
            if self._probe(health):
                failures = 0
                if self.state is State.STARTING:
                    self._enter(State.RUNNING)
            elif not is_excused:
                failures += 1
        self._log('unhealthy')
        self._is_unhealthy = True

    def _probe(self, health: Health) -> bool:
        # Podman's `exec` would leave the command running after a timeout.
        limit = ['timeout', '--signal=KILL', '%g' % health.timeout]
        done = subprocess.run(['podman', 'exec', self.name, *limit, *health.command], text=True,
                              stdin=subprocess.DEVNULL, capture_output=True)
        if done.returncode and self.state is State.RUNNING:
            self._log('failed a check with %d: %r' % (done.returncode, done.stdout + done.stderr))
        return not done.returncode
