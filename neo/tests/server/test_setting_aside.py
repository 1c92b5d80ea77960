"""Setting the files of the nodes aside: never by halves, and never beside other machines."""
import signal
from contextlib import closing

import pytest
import ZODB

from ...client.Storage import Storage
from ...local import control
from ...local.control import CONF
from ...protocol.types import NodeInfo, NodeKind, NodeState
from ...server.restores.restore import _has_other_nodes
from ...server.volume import DATABASE, MOVING, STATE
from ..cluster.test_health import described
from ..daemons import wait_for
from .servers import lost_site, make_silent


def test_a_start_finishes_what_a_crash_has_interrupted(new_server, backup):
    server = new_server('volume', BACKUP=backup)
    (server.directory / MOVING).mkdir(parents=True)
    for name in CONF, STATE, '%s/%s' % (MOVING, DATABASE):
        (server.directory / name).touch()
    server.start()
    assert {path.name for path in server.directory.glob('set-aside-*/*')} == {DATABASE, STATE}


@pytest.mark.parametrize('second', [NodeKind.MASTER, NodeKind.STORAGE, NodeKind.ADMIN])
def test_a_second_master_or_storage_counts_even_while_it_is_down(second):
    kinds = NodeKind.MASTER, NodeKind.STORAGE, NodeKind.ADMIN, second
    nodes = [NodeInfo('%s%d' % (kind.name[0], number), kind, ('127.0.0.1', 10000 + number),
                      NodeState.DOWN, '', '', '', '') for number, kind in enumerate(kinds)]
    assert _has_other_nodes(described(nodes=nodes)) == (second != NodeKind.ADMIN)


def set_aside(server):
    return [path.name for path in server.directory.glob('set-aside-*')]


@pytest.mark.release
def test_no_files_are_set_aside_under_a_connected_application(new_server, backup):
    lost_site(new_server, backup)
    server = new_server('volume').start()
    server.edit('own')
    server.stop()
    server.variables['BACKUP'] = backup
    server.start().wait_status('is NOT backed up')
    with closing(ZODB.DB(server.storage())):
        said = server.ctl('restore', '-y', status=None)
    assert not set_aside(server), said


@pytest.mark.release
def test_a_hanging_admin_node_is_no_damaged_database(new_server, backup):
    server = new_server('volume', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    server.signal('neoadmin', signal.SIGSTOP)
    server.edit('the site works')
    said = server.ctl('restore', '-y', status=None)
    assert not set_aside(server), said


@pytest.mark.release
def test_a_backup_that_cannot_be_restored_leaves_the_running_site_alone(new_server, backup):
    other = new_server('other', BACKUP=backup, CLUSTER='other').start()
    ZODB.DB(Storage(other.variables['BIND'], 'other')).close()
    wait_for(lambda: any(backup.glob('*.neobackup')), 'the backup')
    other.stop()
    make_silent(backup)
    server = new_server('volume').start()
    server.edit('own')
    server.stop()
    server.variables['BACKUP'] = backup
    server.start().wait_status('is NOT backed up')
    said = server.ctl('restore', '-y', status=1)
    assert not server.refuses_applications(), said


@pytest.mark.release
def test_no_application_gets_the_empty_cluster_after_the_files_are_set_aside(new_server, backup,
                                                                             tmp_path):
    """The site's own place is empty, and the restore would come `--from` a mirror."""
    server = lost_site(new_server, backup)
    backup.rename(tmp_path / 'mirror')
    backup.mkdir()
    (server.directory / 'storage.sqlite').write_bytes(b'damaged!' * 4096)
    server.start().wait_log('exits again and again')
    with closing(control.Control(str(server.directory))) as restore:
        restore.ask(control.SET_ASIDE)
        server.wait_status('has taken the files of the site away')
        assert server.refuses_applications()
