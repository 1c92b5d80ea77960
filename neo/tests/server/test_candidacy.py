"""How the backup job waits for its right, with files that change between its looks."""
import socket

import pytest

from ...local.forked import Channel
from ...server.backups.backup_place import BackupPlace
from ...server.backups.candidacy import Candidacy
from ...server.own_cluster import OwnCluster
from ...server.volume import Volume
from ..locations import located


@pytest.mark.release
def test_nothing_is_written_while_the_files_of_an_emptied_place_arrive(new_server, backup,
                                                                       tmp_path):
    server = new_server('volume', BACKUP=backup).start()
    for name in 'first', 'second':
        server.edit(name)
        server.wait_backup()
    server.stop()
    server.variables['BACKUP'] = None           # this test is its backup job
    directory = str(server.start().directory)
    mirror = backup.rename(tmp_path / 'mirror')
    backup.mkdir()
    last = max(mirror.glob('*.neobackup'))
    deliveries = [set(mirror.iterdir()) - {last}, {last}]

    class Receiving(OwnCluster):
        """Each look begins with this method."""

        def wait_running(self, *arguments, **options):
            verdicts.append(Channel(ours).received().get('verdict'))
            if 'EMPTIED' in verdicts and deliveries:
                for path in deliveries.pop(0):
                    path.rename(backup / path.name)
            return super().wait_running(*arguments, **options)

    verdicts = []
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with ours, theirs:
        site = BackupPlace(located(backup), None, directory)
        Candidacy(site, Volume(directory), Receiving(directory), Channel(theirs)).become_writer()
    assert not deliveries
