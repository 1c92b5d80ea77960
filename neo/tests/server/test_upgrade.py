"""Servers of the previous release are upgraded under load, with the same settings, and go back
until they are finalized."""
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from ...client.Storage import Storage
from ...cluster.table.cluster_version import TOO_OLD
from ...local.process import Process
from ...restoring.generations import Generations
from ..daemons import DEADLINE, wait_for
from ..former import Releases
from ..locations import located
from ..periods import History, Place, acknowledged, checkouts, history_of, point_after, up_to
from ..process.clients import Bank
from .servers import Server, lost_site
from .test_who_writes import (HANDOVER, assert_one_generation, commit_and_save, grown,
                              wait_redundant, writer_among)
from .trio import Trio

pytestmark = pytest.mark.release

PATIENT_APPLICATION = '''
import sys
from neo.client.Storage import Storage

def main():
    masters, secret_file = sys.argv[1:]
    try:
        Storage(masters, 'main', secret_file=secret_file, wait_timeout=2)
    except Exception as error:
        print('has tried:', error, flush=True)
    Storage(masters, 'main', secret_file=secret_file, wait_timeout=120).close()
'''


class Site:
    """One server of the previous release, or three that have grown as its manual says: only the
    first has the backup.  To a `Bank`, this is a cluster, with clients of both releases."""

    name = 'main'
    daemons = ()

    def __init__(self, stack: ExitStack, servers: list[Server], place: Place,
                 directory: Path) -> None:
        self._stack = stack
        self.servers = servers
        self.place = place
        self.directory = directory
        self.first = servers[0]
        self.first.variables['BACKUP'] = place.location
        for name, value in place.variables.items():
            self.first.variables[name.removeprefix('NEO_')] = value
        for server in servers:
            server.checkout = checkouts()[0]
        if len(servers) > 1:
            self.masters = grown(servers)
        else:
            self.masters = str(self.first.start().variables['BIND'])
        self._releases = Releases()
        self._releases.upgraded.add('client0')

    def client(self) -> Storage:
        storage = Storage(self.masters, self.name, wait_timeout=DEADLINE)
        return self._stack.enter_context(closing(storage))

    def machine(self, number: int) -> None:
        """The clients have no machines of their own."""

    def process(self, name: str, module: str, *arguments: object, machine: None) -> Process:
        process = Process(name, module, arguments, self.directory, self._releases).start()
        self._stack.callback(process.kill)
        return process

    def history(self) -> History:
        with closing(self.client()) as storage:
            return history_of(storage)

    @property
    def location(self) -> str:
        """Return where the backup is, and check that no second generation has begun."""
        if not self.place.is_bucket:
            assert not list(Path(self.place.location).glob('earlier-*'))
            return self.place.location
        generation, = Generations(located(self.place.location), self.place.access.endpoint).written
        return str(generation.url)

    def last_saved(self) -> int:
        return max(name.last for name in self.place.files(self.location))

    def wait_first_backup(self) -> None:
        """A stop saves the last commits only once the first backup is complete."""
        wait_for(lambda: 'up to 0x' in self.first.ctl('print', 'summary'), 'the first backup',
                 HANDOVER, interval=.3)

    def start(self, server: Server, checkout: Path) -> None:
        server.checkout = checkout
        server.start()
        if len(self.servers) > 1:
            wait_redundant(server)

    def wait_backing_up(self) -> None:
        self.first.wait_log('following cluster', HANDOVER)
        for server in self.servers:
            server.wait_status('OK', HANDOVER)

    def switch(self, checkout: Path, stop: Callable[[Server], None] = Server.stop) -> None:
        for server in self.servers:
            stop(server)
            self.start(server, checkout)
        self.wait_backing_up()


@pytest.fixture
def site(request: pytest.FixtureRequest, new_server: Callable[..., Server],
         tmp_path: Path) -> Iterator[Site]:
    """The parameter is the number of servers, and the kind of place."""
    count, kind = request.param.split('-')
    servers = [new_server('server%d' % number, KEEP_HISTORY='7d') for number in range(int(count))]
    with ExitStack() as stack:
        yield Site(stack, servers, Place(kind, tmp_path), tmp_path)


@pytest.mark.timeout(1200)
@pytest.mark.parametrize('site', ['1-directory', '1-bucket', '3-directory', '3-bucket'],
                         indirect=True)
def test_no_commit_is_lost_and_both_releases_restore_each_period(site: Site) -> None:
    previous, present = checkouts()
    clients = Bank(site, seed=0)
    site.wait_first_backup()
    periods = []
    # A bucket gets the last minute when its server stops, so the last period ends with a restart.
    for checkout in present, previous, previous:
        site.wait_backing_up()
        periods.append(acknowledged(clients))
        latest = acknowledged(clients)
        for server in site.servers:
            server.stop()
            assert site.last_saved() >= latest
            site.start(server, checkout)
            clients.wait_everybody()
    site.wait_backing_up()
    clients.finish()
    site.place.check_one_full_backup(site.location)
    site.place.check_restores(site.location, site.history(), periods)


@pytest.mark.parametrize('site, stop', [
    ('1-directory', Server.kill), ('1-bucket', Server.stop), ('3-directory', Server.stop),
], indirect=['site'])
def test_each_release_undoes_a_restore_of_the_other(site: Site,
                                                    stop: Callable[[Server], None]) -> None:
    previous, present = checkouts()
    clients = Bank(site, seed=0)
    site.wait_first_backup()
    periods = [acknowledged(clients)]
    for checkout in present, previous:
        site.switch(checkout, stop)
        periods.append(acknowledged(clients))
    clients.wait_everybody()
    clients.finish()
    history = site.history()
    for checkout, period in (present, 0), (previous, 2), (present, 1):
        at, last = point_after(history, periods[period])
        site.first.ctl('restore', '--in-place', at, '-y')
        site.switch(checkout, stop)
        assert up_to(site.history(), max(history)) == up_to(history, last)


@pytest.mark.timeout(1200)
@pytest.mark.parametrize('site', ['3-directory'], indirect=True)
def test_a_finalized_site_refuses_the_previous_release(site: Site) -> None:
    previous, present = checkouts()
    clients = Bank(site, seed=0)
    site.wait_first_backup()
    for checkout in present, previous, present:
        site.switch(checkout)
        clients.wait_everybody()
    assert 'NEO 2.9 still runs on C' in site.first.ctl('finalize', '-y', status=1)
    clients.finish()
    wait_for(lambda: 'is finalized' in site.first.ctl('finalize', '-y', status=None), 'finalized',
             HANDOVER, interval=1)
    history = site.history()

    older = clients.clients[1].start()
    assert older.wait() != 0 and TOO_OLD in older.log()
    server = site.servers[-1]
    server.stop()
    server.checkout = previous
    server.launch()
    server.wait_log('written by a later version')
    server.kill()
    site.start(server, present)
    site.wait_backing_up()
    assert site.history() == history


def test_a_lost_volume_is_restored_for_applications_of_the_previous_release(
        new_server: Callable[..., Server], backup: Path) -> None:
    server = new_server('lost', BACKUP=backup, CLUSTER_VERSION='2.9').start()
    server.edit('saved')
    server.wait_backup()
    assert '2.9, not finalized' in server.ctl('print', 'summary')
    server.stop()

    new = new_server('new', BACKUP=backup).start()
    new.ctl('restore', '--in-place', '-y')
    assert '2.9, not finalized' in new.ctl('print', 'summary')


def test_an_application_of_the_previous_release_with_a_secret_waits_for_that_restore(
        new_server: Callable[..., Server], backup: Path, tmp_path: Path) -> None:
    secret = tmp_path / 'secret'
    secret.write_text('0123456789abcdef')
    lost_site(new_server, backup, CLUSTER_VERSION='2.9')
    new = new_server('new', BACKUP=backup, SECRET_FILE=secret).start()
    new.wait_status('applications are refused')
    (tmp_path / 'application.py').write_text(PATIENT_APPLICATION)
    application = Process('old', 'application', [new.variables['BIND'], secret], tmp_path,
                          Releases()).start()
    try:
        wait_for(lambda: 'has tried' in application.log(), 'its first attempt')
        assert 'applications are refused' in application.log()
        new.ctl('restore', '--in-place', '-y')
        assert application.wait() == 0, application.log()
    finally:
        application.kill()


def test_a_site_that_has_grown_after_its_upgrade_goes_back(new_server: Callable[..., Server],
                                                           backup: Path) -> None:
    """As docs/upgrades.md says, only the server that writes the backup keeps that setting."""
    previous, present = checkouts()
    trio = Trio(new_server, BACKUP=backup)
    first = trio.servers[0]
    first.variables['MASTERS'] = None
    first.checkout = previous
    first.start().edit('alone')
    first.wait_backup()
    first.stop()
    first.variables['MASTERS'] = trio.masters
    first.checkout = present
    trio.start().wait_redundant()
    commit_and_save(trio.masters, backup, 'grown')

    writer = writer_among(trio.servers)
    for server in trio.servers:
        if server is not writer:
            server.stop()
            server.variables.update(BACKUP=None, BACKUP_MAX_AGE='15min')
            wait_redundant(server.start())
    for server in trio.servers:
        server.stop()
        server.checkout = previous
        wait_redundant(server.start())
    commit_and_save(trio.masters, backup, 'back')
    writer.wait_status('OK')
    assert trio.names() == 'alone back grown'
    assert_one_generation(backup)
