"""All servers of a site get other names on their volumes, or on copies of them."""
import shutil
from collections.abc import Callable
from pathlib import Path

import pytest

from .servers import Server
from .trio import Trio

NewServer = Callable[..., Server]
pytestmark = pytest.mark.release


def site(new_server: NewServer, backup: Path, has_grown: bool) -> Trio:
    """Return three running servers whose backup has `page`."""
    trio = Trio(new_server, BACKUP=backup)
    first = trio.servers[0]
    if has_grown:
        first.variables['MASTERS'] = None
        first.start().edit('page')
        first.stop()
        first.variables['MASTERS'] = trio.masters
    trio.start().edit('page')
    trio.wait_redundant()
    trio.wait_backup()
    return trio


def under_other_names(new_server: NewServer, backup: Path, prefix: str) -> Trio:
    return Trio(lambda name, **variables: new_server(prefix + name, **variables), BACKUP=backup)


def stop(trio: Trio) -> None:
    for server in trio.servers:
        assert server.process is not None
        server.process.terminate()
    for server in trio.servers:
        assert server.process is not None
        server.process.wait()


def move(old: Trio, new: Trio) -> None:
    stop(old)
    for before, after in zip(old.servers, new.servers, strict=True):
        before.directory.rename(after.directory)


def generations(backup: Path) -> set[str]:
    return {path.name[:9] for path in backup.glob('*.neobackup')}


def assert_continues(trio: Trio, backup: Path, name: str) -> None:
    trio.edit(name)
    trio.wait_redundant()
    trio.wait_backup()
    for server in trio.servers:
        server.wait_status('OK')
    assert len(generations(backup)) == 1 and not list(backup.glob('earlier-*'))


def test_one_server(new_server: NewServer, backup: Path) -> None:
    old = new_server('old', BACKUP=backup).start()
    old.edit('page')
    old.stop()
    new = new_server('new', BACKUP=backup)
    old.directory.rename(new.directory)
    new.start().edit('later')
    new.wait_backup()
    new.wait_status('OK')
    assert new.names() == 'later page' and len(generations(backup)) == 1


@pytest.mark.parametrize('has_grown', [False, True])
def test_three_servers_get_other_names_and_return_to_the_old_ones(new_server: NewServer,
                                                                  backup: Path,
                                                                  has_grown: bool) -> None:
    old = site(new_server, backup, has_grown)
    new = under_other_names(new_server, backup, 'new-')
    move(old, new)
    assert_continues(new.start(), backup, 'renamed')
    move(new, old)
    assert_continues(old.start(), backup, 'returned')
    assert old.names() == 'page renamed returned'


def test_a_server_may_return_late(new_server: NewServer, backup: Path) -> None:
    old = site(new_server, backup, has_grown=True)
    new = under_other_names(new_server, backup, 'new-')
    move(old, new)
    first, second, last = new.servers
    first.start()
    second.start()
    new.edit('early')
    last.start()
    assert_continues(new, backup, 'later')
    assert new.names() == 'early later page'


@pytest.mark.parametrize('has_grown', [False, True])
def test_a_server_may_return_without_its_volume(new_server: NewServer, backup: Path,
                                                has_grown: bool) -> None:
    old = site(new_server, backup, has_grown)
    old.servers[0].ctl('set', 'rebuild-after', '5s')
    new = under_other_names(new_server, backup, 'new-')
    move(old, new)
    first, _, last = new.servers
    shutil.rmtree(last.directory)
    assert_continues(new.start(), backup, 'later')
    first.kill()                # the empty server has got its vote too
    new.edit('latest')
    assert new.names() == 'later latest page'


@pytest.mark.parametrize('copied', [2, 3])
def test_a_copy_under_other_names_leaves_production_alone(new_server: NewServer, backup: Path,
                                                          copied: int) -> None:
    production = site(new_server, backup, has_grown=True)
    copy = under_other_names(new_server, backup, 'copy-')
    stop(production)
    for original, server in zip(production.servers[:copied], copy.servers, strict=False):
        shutil.copytree(original.directory, server.directory)
    assert_continues(production.start(), backup, 'later')

    copy.start().servers[0].wait_status('outdated, or a copy')
    assert copy.refuses_applications()
    # An election is the time at which a master listens to others.
    for server in production.servers:
        server.stop()
        production.wait_ready(server.start())
    assert_continues(production, backup, 'latest')
    nodes = production.servers[0].ctl('print', 'node')
    assert not [server for server in copy.servers if server.host in nodes], nodes
    assert production.names() == 'later latest page'
