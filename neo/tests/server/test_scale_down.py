"""`neoctl scale-down` with real servers (docs/design/members.md, "Back to one server")."""
import shutil
import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
import ZODB
from persistent.mapping import PersistentMapping

from ...client.Storage import Storage
from ...cluster.table.blob_settings import url_of
from ...server.volume import Volume
from .. import buckets
from ..advice import advised
from ..daemons import DEADLINE, wait_for
from .servers import Server
from .test_who_writes import assert_one_generation
from .trio import REDUNDANT, Trio

pytestmark = pytest.mark.release
type NewServer = Callable[..., Server]


def site(new_server: NewServer, **variables: object) -> Trio:
    trio = Trio(new_server, **variables).start()
    trio.edit('page')
    trio.wait_redundant()
    return trio


def deploy_one(trio: Trio) -> None:
    first, *others = trio.servers
    for server in others:
        server.kill()
    first.stop()
    first.variables['MASTERS'] = first.variables['BIND']
    first.start()


def deploy_three(trio: Trio) -> None:
    """A StatefulSet updates the first pod once the others are ready."""
    first, *others = trio.servers
    for server in others:
        server.start()
    for server in others:
        trio.wait_ready(server)
    list_all(trio)


def list_all(trio: Trio) -> None:
    first = trio.servers[0]
    first.stop()
    first.variables['MASTERS'] = trio.masters
    first.start()


def assert_three_copies(trio: Trio, names: str) -> None:
    first = trio.servers[0]
    first.wait_log('the site now has 3 copies', REDUNDANT)
    trio.wait_redundant()
    first.kill()
    trio.edit('without the first')
    assert trio.names() == names + ' without the first'


def saved(server: Server) -> bytes | None:
    return Volume(str(server.directory)).cluster().id


@contextmanager
def load(trio: Trio) -> Iterator[None]:
    """No commit may fail meanwhile, and none may be lost."""
    has_ended = threading.Event()
    errors = []
    done = [0]

    def commit() -> None:
        try:
            while not has_ended.wait(.02):
                with database.transaction() as connection:
                    connection.root()['page'] = done[0] + 1
                done[0] += 1
        except Exception as error:
            errors.append(error)

    with closing(ZODB.DB(Storage(trio.masters, 'main', wait_timeout=DEADLINE))) as database:
        thread = threading.Thread(target=commit)
        thread.start()
        try:
            yield
            before = done[0]
            wait_for(lambda: errors or done[0] > before, 'another commit')
        finally:
            has_ended.set()
            thread.join()
    assert not errors
    with trio.root() as root:
        assert root['page'] == done[0]


def test_three_become_one_under_load_and_grow_again(new_server: NewServer, backup: Path) -> None:
    trio = Trio(new_server, BACKUP=backup)
    first, second, third = trio.servers
    trio.start().edit('page')
    trio.wait_redundant()
    first.stop()                        # another server becomes the writer and the primary
    trio.edit('second')
    trio.wait_backup()
    trio.wait_ready(first.start())
    refusal = second.ctl('scale-down', '-y', status=1)
    assert 'run this command on ' + first.host in refusal
    wait_for(lambda: 'would be deleted' in first.ctl('scale-down', '-n', status=None), 'a plan')
    assert 'any 1 machine' in first.ctl('print', 'summary')

    with load(trio):
        assert 'now runs on %s alone' % first.host in first.ctl('scale-down', '-y')
    assert not saved(second) and not saved(third)
    assert not [*second.directory.glob('*set-aside*'), *third.directory.glob('*set-aside*')]
    assert 'now runs on' in first.ctl('scale-down')

    for server in trio.servers:
        server.kill()
    trio.start().edit('restarted')
    status = first.wait_status('the site was scaled down: deploy this server alone')
    assert 'add all' not in status
    assert first.ctl('print', 'node', 'master').count('RUNNING') == 1

    deploy_one(trio)
    trio.edit('alone')
    first.wait_backup(REDUNDANT)
    assert first.wait_status('OK').startswith('OK')
    deploy_three(trio)
    assert_three_copies(trio, 'alone page restarted second')
    assert_one_generation(backup)


def test_a_server_that_was_down_neither_serves_nor_delays_the_growth(new_server: NewServer) -> None:
    trio = site(new_server)
    first, second, third = trio.servers
    third.kill()
    trio.edit('early')
    assert third.host + ' did not answer' in first.ctl('scale-down', '-y')
    deploy_one(trio)
    trio.edit('alone')
    first.kill()

    second.start()
    third.start()
    third.wait_status('cannot start without')
    assert saved(third) and trio.refuses_applications()
    first.variables['MASTERS'] = trio.masters
    first.start()
    assert_three_copies(trio, 'alone early page')
    assert 'from the past' not in first.log()
    assert [*third.directory.glob('set-aside-*/storage.sqlite')], 'it might have been a snapshot'


def test_volumes_that_have_not_heard_of_their_retirement_form_no_cluster(new_server: NewServer
                                                                         ) -> None:
    trio = site(new_server)
    first, *others = trio.servers
    for server in others:
        server.signal('members', signal.SIGSTOP)
    with first.popen('neoctl', 'scale-down', '-y') as command:
        wait_for(lambda: Volume(str(first.directory)).cluster().is_sole, 'one master', REDUNDANT)
        command.kill()
    deploy_one(trio)
    trio.edit('alone')
    first.kill()

    for server in others:
        assert saved(server)
        server.start()
    for server in others:
        server.wait_status('CRITICAL')
    assert trio.refuses_applications()
    first.start()
    for server in others:
        wait_for(lambda server=server: not saved(server), 'an empty volume')  # type: ignore[misc]
        trio.wait_ready(server)
    list_all(trio)
    assert_three_copies(trio, 'alone page')


def test_a_killed_command_is_repeated(new_server: NewServer) -> None:
    trio = site(new_server)
    first, second, third = trio.servers
    volume = Volume(str(first.directory))
    states: list[Callable[[], bool]] = [
        lambda: volume.cluster().copies == 1,
        lambda: len(volume.cluster().voters) <= 4,
        lambda: len(volume.cluster().voters) <= 3]
    for is_reached in states:
        with first.popen('neoctl', 'scale-down', '-y') as command:
            wait_for(is_reached, 'the next step', REDUNDANT, interval=.005)
            command.kill()
    assert len(volume.cluster().voters) == 3, 'it was to end between the two masters'
    for server in trio.servers:
        server.kill()
    trio.start().edit('between')
    trio.wait_ready(first)
    first.ctl('scale-down', '-y')
    assert not saved(second) and not saved(third)
    deploy_one(trio)
    assert trio.names() == 'between page'


def test_one_server_without_the_command_loses_nothing(new_server: NewServer) -> None:
    trio = site(new_server)
    first, *others = trio.servers
    deploy_one(trio)
    first.wait_log('deploy all servers again')
    status = first.wait_status('deploy all servers again')
    assert status.startswith('CRITICAL') and '--force' not in status
    assert 'deploy all servers again' in first.ctl('scale-down', '-y', status=1)
    deploy_three(trio)
    trio.wait_redundant()
    first.ctl(*advised(status, 'deploy only one, run `neoctl scale-down`'), '-y')
    deploy_one(trio)
    assert trio.names() == 'page'


def test_a_server_without_the_backup_or_the_data_does_not_stay(new_server: NewServer,
                                                               backup: Path) -> None:
    trio = Trio(new_server)
    first, second, _ = trio.servers
    second.variables['BACKUP'] = backup
    trio.start().edit('page')
    trio.wait_redundant()
    assert 'only %s has a backup' % second.host in first.ctl('scale-down', '-y', status=1)

    nodes = first.ctl('print', 'node', 'storage').splitlines()
    storage, = [line.split()[0] for line in nodes if first.host + ':' in line]
    first.ctl('set', 'replicas', 1, '-y')
    first.ctl('drain', storage)
    assert 'has no copies' in first.ctl('scale-down', '-y', status=1)


def test_no_copy_is_dropped_while_the_backup_lacks_commits(new_server: NewServer,
                                                           backup: Path) -> None:
    trio = Trio(new_server)
    first = trio.servers[0]
    first.variables['BACKUP'] = backup
    trio.start().edit('page')
    trio.wait_redundant()
    trio.wait_backup()
    first.signal('neobackup', signal.SIGSTOP)
    trio.edit('unsaved')
    said = first.ctl('scale-down', '-y', '--timeout', 5, status=1)
    assert 'timed out: waiting until the backup has the last commits' in said
    assert Volume(str(first.directory)).cluster().copies == 3


def test_a_growth_without_newcomers_is_given_up(new_server: NewServer, backup: Path) -> None:
    trio = Trio(new_server, BACKUP=backup)
    first = trio.servers[0]
    first.variables['MASTERS'] = None
    first.start().edit('page')
    list_all(trio)
    first.wait_status('does not answer')
    assert 'just deploy this one alone' in first.ctl('scale-down', '-y', status=1)
    deploy_one(trio)
    assert first.wait_status('OK').startswith('OK')
    assert first.names() == 'page'


@pytest.mark.parametrize('names', ['ab', 'abcd'])
def test_two_or_four_servers_become_one(new_server: NewServer, names: str) -> None:
    """The first of four lacks some partitions.  These clusters are not finalized."""
    trio = Trio(new_server, names, CLUSTER_VERSION='2.9').start()
    first, *others = trio.servers
    with trio.root() as root:
        root.update({str(number): PersistentMapping(number=number) for number in range(100)})
    for server in trio.servers:
        trio.wait_ready(server)
    assert 'not finalized' in first.ctl('print', 'summary')
    first.ctl('scale-down', '-y')
    assert not any(map(saved, others))
    deploy_one(trio)
    with trio.root() as root:
        assert sorted(page['number'] for page in root.values()) == [*range(100)]  # type: ignore[index]


def test_the_backup_in_a_bucket_continues(new_server: NewServer, tmp_path: Path) -> None:
    (tmp_path / 'key').write_text('0123456789abcdef' * 4)
    trio = site(new_server, BACKUP=url_of(buckets.new_prefix()), ENCRYPTION_KEY=tmp_path / 'key',
                AWS_ENDPOINT_URL=buckets.server().endpoint)
    first = trio.servers[0]
    first.wait_status('OK', REDUNDANT)
    first.stop()
    wait_for(lambda: any('backing up into' in server.log() for server in trio.servers[1:]),
             'another writer', REDUNDANT)
    trio.wait_ready(first.start())
    wait_for(lambda: 'would be deleted' in first.ctl('scale-down', '-n', status=None), 'a plan')
    with load(trio):
        first.ctl('scale-down', '-y')
    assert 'backing up into' in first.log()
    trio.edit('last')
    deploy_one(trio)
    assert first.wait_status('OK').startswith('OK')
    first.stop()
    shutil.rmtree(first.directory)
    first.start().wait_status('restore --in-place')
    first.ctl('restore', '-y')
    assert first.names() == 'last page'
