from contextlib import ExitStack

import pytest

from .servers import Server


@pytest.fixture
def backup(tmp_path):
    (tmp_path / 'backup').mkdir()
    return tmp_path / 'backup'


@pytest.fixture
def new_server(tmp_path):
    """A function that returns a server on the volume of this name.  It is not started yet."""
    with ExitStack() as stack:
        def make(volume, **variables):
            directory = tmp_path / volume
            return Server(stack, directory, tmp_path / (directory.name + '.log'), **variables)
        yield make
