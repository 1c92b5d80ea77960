"""Runs the restore of a neoserver, as the present user."""
import os
from collections.abc import Sequence
from contextlib import suppress

from ...cli.job_pipe import CONSENT, NEEDS_OPERATOR, QUESTION, RESULT
from ...configuration.conf_syntax import UsageError
from ...local.control import CONF
from .forked_program import ForkedProgram

BACKUP_JOB = 'neo.scripts.setup.backup_job'


class JobProcess:
    """A job that waits for an answer exits if this process does."""

    def __init__(self, directory: str, arguments: Sequence[str]) -> None:
        # A new Python would load neoctl's modules again, into the memory of the same container.
        self._process = ForkedProgram(
            BACKUP_JOB, [directory, '-f', os.path.join(directory, CONF), '--in-place', *arguments])

    def follow(self) -> str | None:
        """Print the job's output until it asks a question, or exits.  Return the question, or its
        last line if it needs the operator.  Raises UsageError."""
        job = self._process
        assert job.stdout is not None
        last = ''
        for line in job.stdout:
            if line.startswith(QUESTION):
                return line.removeprefix(QUESTION).rstrip()
            if line.startswith(RESULT):
                last = line.removeprefix(RESULT).rstrip()
            else:
                print(line, end='', flush=True)
        job.communicate()
        if job.returncode < 0:
            raise UsageError('the backup job has exited with status %d: it was killed, and may not'
                             ' have finished. Repeat this command' % job.returncode)
        if job.returncode not in (0, NEEDS_OPERATOR):
            raise UsageError(last or 'the backup job has exited with status %d' % job.returncode)
        return last if job.returncode else None

    def consent(self) -> None:
        assert self._process.stdin is not None
        with suppress(BrokenPipeError):         # `follow` says why the job has exited
            os.write(self._process.stdin.fileno(), CONSENT.encode())
