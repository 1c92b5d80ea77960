"""The successive clusters of an installation, and `neoctl restore --in-place` without the way to
the backup's machine."""
import io
import json
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any
from unittest.mock import patch

from ...cli.identity import applications_of
from ...cli.job_pipe import CONSENT, QUESTION
from ...protocol.packets import DescribeCluster
from ...scripts.neomigrate import INTERRUPTED
from ...scripts.setup import backup_job
from ..advice import advised
from ..ctl.prepared import command_of
from ..daemons import Cluster, wait_for
from .sites import Contents, Site, contents, run, succeeds


class Operator(io.StringIO):
    """The job's input.  `meanwhile()` is called while the question is open."""

    def __init__(self, agrees: bool, meanwhile: Callable[[], object] | None) -> None:
        super().__init__(CONSENT if agrees else '')
        self._meanwhile = meanwhile

    def readline(self, size: int = -1) -> str:      # type: ignore[override]
        if self._meanwhile:
            self._meanwhile()
        return super().readline(size)


class Installation:
    """`location` is where the nightly backup goes."""

    def __init__(self, directory: Path, stack: ExitStack, location: str | None = None) -> None:
        self.directory = directory
        self.folder = directory / 'backup'
        self.location = location or str(self.folder)
        self.conf = directory / 'neo.conf'
        self._stack = stack
        (directory / 'backup.key').write_text('0123456789abcdef' * 4)
        self.replace()

    def replace(self, **options: Any) -> None:
        """Lose the cluster, and deploy an empty one."""
        self._stack.close()
        self.cluster = self._stack.enter_context(Cluster(admin=True, **options))
        self.cluster.wait_running()
        self.conf.write_text('[DEFAULT]\ncluster = test\nmasters = %s\n[admin]\nbind = %s\n'
                             % (self.cluster.masters, self.cluster.admin_port))

    def application(self) -> Site:
        return Site(self.cluster, self.directory)

    def commit(self, text: bytes) -> int:
        return self.application().commit({0: text}, {1: text * 1000})

    def contents(self) -> Contents:
        return contents(self.cluster.client(), Site.OIDS)

    def stop_applications(self) -> None:
        self.cluster.close_clients()
        wait_for(lambda: not applications_of(self.cluster.ask(DescribeCluster())),
                 'no application is left')

    def back_up(self) -> str:
        if self.location == str(self.folder):
            return succeeds(self.folder, '-f', self.conf)
        return self.job()

    def job(self, *arguments: str, status: int | None = 0) -> str:
        returned, said = run(self.location, '-f', self.conf, *arguments, main=backup_job.main)
        assert status in (None, returned), said
        return said

    def restore_in_place(self, *options: str, status: int | None = 0, agrees: bool = True,
                         meanwhile: Callable[[], object] | None = None) -> str:
        self.stop_applications()
        if status == 0 and not agrees:
            status = INTERRUPTED
        with patch('sys.stdin', Operator(agrees, meanwhile)):
            return self.job('--in-place', *options, status=status)


def damage(path: Path) -> bytes:
    """Flip a bit, and return the intact bytes."""
    intact = path.read_bytes()
    data = bytearray(intact)
    data[len(data) // 2] ^= 1
    path.write_bytes(data)
    return intact


def file_of(site: Installation, text: bytes) -> Path:
    """Return the backup's file of the blob that was committed with this text."""
    path, = [path for path in site.folder.glob('blobs/*/*') if path.read_bytes() == text * 1000]
    return path


def question_in(said: str) -> str:
    loss, _ = json.loads(said.partition(QUESTION)[2].partition('\n')[0])
    return str(loss)


def undoing(said: str) -> list[str]:
    """Return the options of the command that undoes a restore."""
    if 'To undo' not in said:
        return []
    return job_options(advised(said, '`neoctl restore --in-place %s`'))


def job_options(words: list[str]) -> list[str]:
    """Return what this command line of neoctl passes to the job."""
    return list(command_of(*words).job_arguments())
