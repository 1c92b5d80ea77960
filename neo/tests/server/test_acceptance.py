"""Data that becomes the site: its backup, its earlier times and its policies."""
from ...backup.store.directory import Directory
from ...backup.store.timeline_record import ACCEPTED
from ...cluster.table.partition_table import PartitionTable
from ...cluster.table.policies import KEEP_HISTORY
from ...protocol.types import RestoreEnd
from ...restoring.backups import described
from ...restoring.eras import eras_of
from ...server.acceptance import accept
from ...server.own_cluster import OwnCluster
from ...server.settings import Backup
from ...server.backup_place import BackupPlace
from ..backup.handmade import add, summary
from .servers import make_silent


def test_a_copy_with_the_id_of_the_backup_begins_a_new_generation(new_server, backup):
    directory = str(new_server('copy').start().directory)
    with Directory(str(backup)).writing() as folder:
        name = add(folder, summary(0, 10, cluster_id=OwnCluster(directory).id()))
    BackupPlace(str(backup), None, str(new_server('original').start().directory)).claim(None)
    make_silent(backup)
    assert accept(Backup(str(backup), '30d', None), directory).is_backed_up
    kept, = backup.rglob(str(name))
    assert kept.parent.match('earlier-*')


def test_a_restored_copy_is_the_site_only_since_its_acceptance(tmp_path):
    history = b'history'.ljust(16)
    with Directory(str(tmp_path)).writing() as folder:
        add(folder, summary(0, 30, history=history))
        folder.timelines.add((), [RestoreEnd(history, 11, 10, b'production'.ljust(16)),
                                  RestoreEnd(history, 21, 20, ACCEPTED)])
        found = described(str(tmp_path), folder)
        assert [era.start for era in eras_of(found, found.sides[0])] == [21]


def test_keep_history_begins_suspended_on_restored_data(new_server):
    cluster = OwnCluster(str(new_server('volume').start().directory))
    cluster.set_keep_history('7d', is_restored=True)
    assert KEEP_HISTORY in PartitionTable.unpack(cluster.description().table).policies.suspended
