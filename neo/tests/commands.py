"""Run NEO's commands in forked processes: a new interpreter takes twenty times as long to start."""
import os
import tempfile
from functools import partial
from pathlib import Path
from subprocess import CompletedProcess

from ..local.process import Process
from .forkserver import Fork
from .needs import CLUSTER, need

TIMEOUT = 120.0


class Command(Process):
    """A command, such as `neoctl`, that has been started with the environment of this process."""

    def __init__(self, name, *arguments, cwd=None):
        need(CLUSTER)
        self._outputs = tempfile.TemporaryDirectory(prefix='neo-command-')
        errors = Path(self._outputs.name, 'errors')
        errors.touch()                  # a test may read it before the child has opened it
        spawn = partial(Fork, errors=str(errors), environment=dict(os.environ))
        super().__init__(name, 'neo.scripts.' + name, arguments, cwd or os.getcwd(), spawn)
        self.output = Path(self._outputs.name, 'output')
        self.start()

    def finish(self):
        """Wait for its end, and return a CompletedProcess."""
        with self._outputs:
            try:
                status = self.wait(TIMEOUT)
            finally:
                self.kill()
            errors = self.output.with_name('errors').read_text()
            return CompletedProcess(self.arguments, status, self.log(), errors)


def run_command(name, *arguments, cwd=None):
    return Command(name, *arguments, cwd=cwd).finish()
