from contextlib import ExitStack
from pathlib import Path

import pytest

from ...server.volume import Volume
from .servers import Server


@pytest.fixture
def backup(tmp_path):
    (tmp_path / 'backup').mkdir()
    return tmp_path / 'backup'


@pytest.fixture
def without_watch(monkeypatch: pytest.MonkeyPatch) -> None:
    """This process, and its forks, need not watch the record of another writer for a minute."""
    for module in 'right_to_write', 'backup_place':
        monkeypatch.setattr('neo.server.backups.%s.SILENCE' % module, 0)


@pytest.fixture
def volume(tmp_path: Path) -> Volume:
    (tmp_path / 'volume').mkdir()
    return Volume(str(tmp_path / 'volume'))


@pytest.fixture
def new_server(tmp_path):
    """A function that returns a server on the volume of this name.  It is not started yet."""
    with ExitStack() as stack:
        def make(volume, **variables):
            directory = tmp_path / volume
            return Server(stack, directory, tmp_path / (directory.name + '.log'), **variables)
        yield make


@pytest.fixture(scope='module')
def two_volumes(tmp_path_factory):
    """The directories of two running servers without a backup, for tests that write its record."""
    with ExitStack() as stack:
        folders = [tmp_path_factory.mktemp('server') for _ in range(2)]
        servers = [Server(stack, folder / 'volume', folder / 'log').start() for folder in folders]
        for server in servers:
            server.edit('page')
        yield [str(server.directory) for server in servers]
