"""Runs what the files in deploy describe, in place of a container engine.

A container has its command, environment, volumes, host name and network.  It has no image, user or
process namespace: it runs this checkout, as the user of the tests.
"""
import json
import re
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing
from http.client import HTTPConnection
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from ...local.process import Process
from ..daemons import wait_for
from ..forkserver import ROOT
from ..needs import need_root
from ..network import Host, Network, NoNetwork
from .inside import EMPTY

DEPLOY = ROOT / 'deploy'
APPLICATION = 'neo.tests.containers.application'
SLOW = 120.0                    # seconds, on a busy machine
HOSTS = 7


def parse(text: str) -> list[Any]:
    """Return the documents of a YAML file."""
    return list(pytest.importorskip('yaml').safe_load_all(text))


def until(condition: Callable[[], object], what: str) -> None:
    wait_for(condition, what, SLOW, .05)


class Engine:

    def __init__(self, directory: Path) -> None:
        need_root()
        if any(Path(used).resolve().is_relative_to(hidden) for hidden in EMPTY
               for used in (ROOT, sys.prefix, sys.base_prefix)):
            pytest.skip('containers would not see this checkout or its Python')
        try:
            self.network = Network(HOSTS, names=True)
        except NoNetwork as error:
            pytest.skip(str(error))
        self.directory = directory
        self._unused = iter(self.network.hosts)
        self._hosts: dict[str, Host] = {}
        self._addresses = count(HOSTS + 2)
        self._processes: list[Process] = []

    def host(self, name: str) -> Host:
        """Return the network namespace of this host name."""
        if name not in self._hosts:
            self._hosts[name] = next(self._unused)
        return self._hosts[name]

    def renumber(self, name: str) -> None:
        """Give a host an address that nobody has had.  Its name does not follow by itself."""
        self.network.move({self.host(name): next(self._addresses)})

    def volume(self, name: str) -> Path:
        path = self.directory / 'volumes' / name
        path.mkdir(parents=True, exist_ok=True)
        return path

    def run(self, hostname: str, command: Sequence[str], environment: Mapping[str, str],
            volumes: Mapping[str, str] | None = None, read_only: bool = False) -> Process:
        """Start a container.  `volumes` maps paths to the names of volumes."""
        container = {
            'hostname': hostname, 'command': command, 'read_only': read_only,
            'environment': {'HOSTNAME': hostname, 'PYTHONPATH': str(ROOT), **environment},
            'volumes': {path: str(self.volume(name)) for path, name in (volumes or {}).items()}}
        process = Process('%s-%s-%d' % (hostname, command[0], len(self._processes)),
                          'neo.tests.containers.inside', [json.dumps(container)], self.directory,
                          self.host(hostname).spawn)
        self._processes.append(process.start())
        return process

    def get(self, hostname: str, port: int, path: str) -> tuple[int, str]:
        """Send a request to the host's address, as a probe does.  Status 0 means no connection."""
        with closing(HTTPConnection(self.host(hostname).public, port, timeout=SLOW)) as connection:
            try:
                connection.request('GET', path)
            except ConnectionRefusedError:
                return 0, ''
            answer = connection.getresponse()
            return answer.status, answer.read().decode().strip()

    def close(self) -> None:
        for process in self._processes:
            print('== %s\n%s' % (process.name, process.tail(12)))      # shown after a failure
            process.kill()
        self.network.close()


def output(process: Process) -> str:
    """Wait until a command has succeeded, and return what it printed."""
    assert process.wait(SLOW) == 0, process.log()
    return str(process.log())


class Load:
    """Watches a container of application.py."""

    def __init__(self, start: Callable[[], Process]) -> None:
        self._start = start
        self._process = start()

    def _counts(self, word: str) -> Iterator[int]:
        return map(int, re.findall(r'^%s (\d+)\n' % word, self._process.log(), re.M))

    def _committed(self) -> int:
        assert self._process.runs, self._process.tail(30)
        return sum(1 for _ in self._counts('committed'))

    def commits(self) -> None:
        """Wait for a few more commits."""
        before = self._committed()
        until(lambda: self._committed() > before + 5, 'the application commits')

    def stop(self) -> None:
        self._committed()
        self._process.kill()

    def resume(self) -> None:
        """Start a new process, which must find every commit that was acknowledged."""
        acknowledged = max(self._counts('committed'))
        self._process = self._start()
        self.commits()
        assert next(self._counts('found')) in (acknowledged, acknowledged + 1)
