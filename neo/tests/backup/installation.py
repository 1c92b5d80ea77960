"""The successive clusters of a site, and the steps of a restore in place on them.  The daemons run
without a neoserver, so that a test decides when they are backed up.  ../server/ has the rest."""
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

from ...backup.access import Access
from ...cli.confirmation import Declined
from ...cli.identity import applications_of
from ...history.errors import reason
from ...protocol.packets import DescribeCluster
from ...restoring.dialog import RestoreDialog
from ...restoring.in_place.fetched_backup import separate_clusters
from ...restoring.places import place_at
from ...server.backups.backup_place import FAILURES
from ..advice import advised
from ..ctl.prepared import command_of
from ..daemons import Cluster, wait_for
from ..locations import located
from .sites import Contents, Site, contents, run, succeeds

ASKED = 'asked: '
DECLINED = 3                    # instead of an exit status


class Dialog(RestoreDialog):

    def run(self) -> None:
        is_preview = self._request.is_preview
        place = place_at(self._location, self._backups.access)
        if not separate_clusters(place, self.show, is_preview):
            return
        if is_preview:
            self._new_attempt().preview()
        else:
            self._run(self._new_attempt())


def restore(conf: Path, location: str, *options: str, key_file: str | None = None,
            agrees: bool = True, meanwhile: Callable[[], object] | None = None) -> tuple[int, str]:
    """Return the status and all that it says, with its question.  The options are those of `neoctl
    restore`.  `meanwhile()` is called while the question is open."""
    def confirm(loss: str, about: str) -> None:
        print(ASKED + loss.replace('\n', '\t'))
        if meanwhile:
            meanwhile()
        if not agrees:
            raise Declined

    def main(words: list[str]) -> int:
        request = command_of('restore', *words).request()
        try:
            with closing(Dialog(request, str(conf), located(location), Access(key_file),
                                confirm)) as dialog:
                dialog.run()
        except Declined:
            return DECLINED
        except FAILURES as error:
            print(reason(error))
            return 1
        return 0

    return run(*options, main=main)


class Installation:
    """`location` is a prefix in a bucket, for backups that do not go into `folder`."""

    def __init__(self, directory: Path, stack: ExitStack, location: str | None = None) -> None:
        self.directory = directory
        self.folder = directory / 'backup'
        self.location = location or str(self.folder)
        self.conf = directory / 'neo.conf'
        self._stack = stack
        self._key_file = None
        if location:
            self._key_file = str(directory / 'backup.key')
            Path(self._key_file).write_text('0123456789abcdef' * 4)
        self.replace()

    def replace(self, **options: Any) -> None:
        """Lose the cluster, and start an empty one."""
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
        if self._key_file is None:
            return succeeds(self.folder, '-f', self.conf)
        place = place_at(located(self.location), Access(self._key_file))
        generation = place.location_for(self.cluster.describe().cluster_id)
        return succeeds(generation, '-f', self.conf, '--encryption-key', self._key_file)

    def restore_in_place(self, *options: str, status: int | None = 0, agrees: bool = True,
                         meanwhile: Callable[[], object] | None = None,
                         stops_applications: bool = True) -> str:
        if stops_applications:
            self.stop_applications()
        if status == 0 and not agrees:
            status = DECLINED
        returned, said = restore(self.conf, self.location, *options, key_file=self._key_file,
                                 agrees=agrees, meanwhile=meanwhile)
        assert status in (None, returned), said
        return said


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
    return said.partition(ASKED)[2].partition('\n')[0]


def undoing(said: str) -> list[str]:
    """Return the options of the command that undoes a restore."""
    if 'To undo' not in said:
        return []
    return options_in(advised(said, '`neoctl restore --in-place %s`'))


def options_in(words: list[str]) -> list[str]:
    """Return the options of a command that a message has advised."""
    assert words[0] == 'restore'
    return words[1:]
