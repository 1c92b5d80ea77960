"""Processes of older releases, forked by the fork server that each release has for its tests."""
import os
import socket
import subprocess
import sys
import threading
from collections.abc import Sequence
from functools import cache
from typing import Any

from ...protocol.versions import NEO_2_2
from ..former import Releases, checkout
from ..forkserver import ForkServer


class FormerServer(ForkServer):

    def __init__(self, version: int) -> None:
        root = checkout(version)
        self._lock = threading.Lock()
        self._connection, theirs = socket.socketpair()
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, '-m', 'neo.tests.forkserver', str(theirs.fileno())],
                pass_fds=[theirs.fileno()], start_new_session=True, cwd=root,
                env={**os.environ, 'PYTHONPATH': str(root)})
        self._answers = self._connection.makefile('r')


_server = cache(FormerServer)


class FormerFork:

    def __init__(self, version: int, **request: Any) -> None:
        if version == NEO_2_2:
            request['files'] = None
        self._server = _server(version)
        self.pid = self._server.start(network=None, **request)

    def reap(self) -> int:
        return int(self._server.reap(self.pid))


class ForkedReleases(Releases):
    """Only a module in the cluster's directory still needs a new interpreter."""

    def _former(self, version: int) -> Any:
        child = super()._former(version)

        def spawn(module: str, arguments: Sequence[str], directory: str, output: str) -> Any:
            if not module.startswith('neo.'):
                return child(module, arguments, directory, output)
            return FormerFork(version, module=module, arguments=arguments, directory=directory,
                              output=output)
        return spawn
