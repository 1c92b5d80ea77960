"""A command's pause of the backup of a real server."""
from contextlib import closing

import pytest

from ...backup.access import Access
from ...backup.jobs.expiring import ExpiryRequest
from ...backup.store.errors import BackupError
from ...local import control
from ...server.backups.backup_place import BackupPlace
from ...server.backups.manual_jobs import run_in_pause, server_backup
from ...server.backups.pause import Pause
from ...server.backups.right_to_write import BEAT
from ..backup.watched import console_for
from ..daemons import wait_for
from ..locations import located
from .test_manual_jobs import is_paused

pytestmark = pytest.mark.release


@pytest.fixture
def server(new_server, backup):
    server = new_server('site', BACKUP=backup).start()
    server.edit('page')
    server.wait_backup()
    return server


@pytest.fixture
def site(server, backup):
    with closing(BackupPlace(located(backup), None, str(server.directory))) as site:
        yield site


@pytest.fixture
def pause(server, site):
    with (closing(control.Control(str(server.directory))) as connection,
          closing(Pause(connection, site, 'a test')) as pause):
        yield pause


def test_the_pause_begins_again_after_a_slow_answer(server, pause):
    with pause.held():
        with pause.lifted():
            wait_for(lambda: not is_paused(server), 'the pause is lifted')
        assert is_paused(server)
    assert not is_paused(server)


def test_the_pause_ends_with_the_connection_of_a_command_that_was_killed(server):
    control.ask(str(server.directory), control.PAUSE)
    server.edit('later')
    server.wait_backup()


def test_the_command_shows_that_the_site_is_alive(site, pause):
    with pause.held():
        assert not site.writer.stays(site.writer.read(), 2 * BEAT)
        assert not site.writer.read().has_stopped


def test_a_command_changes_nothing_once_another_cluster_has_taken_over(server, backup, new_server):
    other = new_server('other').start()
    other.edit('page')
    own = server_backup(str(server.directory), located(backup), Access())
    with closing(control.Control(str(server.directory))) as connection:
        connection.ask(control.PAUSE)           # a beat would make the takeover fail
        with closing(BackupPlace(located(backup), None, str(other.directory))) as place:
            place.claim(place.writer.read())
        connection.ask(control.RESUME)
    request = ExpiryRequest(located(backup), Access(), keep=1)
    with pytest.raises(BackupError, match='on another volume'):
        run_in_pause(request, own, 'a test', console_for(print), has_consent=True)
