"""Each operation of the presets once, with short faults.  `tools/life --preset` runs more, and
process/test_hosts.py cuts links."""
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from . import operations  # noqa: F401
from .life import Life
from .load import BUSY
from .model import Violation
from .operations.unattended import count_logged
from .presets import PRESETS


@contextmanager
def _lived(name: str, directory: Path) -> Iterator[Life]:
    """Run each operation of a preset once, and yield the life after its end."""
    with closing(Life(1, directory, print, preset=PRESETS[name])) as life:
        life.pace = .05
        for storage in life.live.cluster.storages:
            storage.arguments += ['--background-share', 100]
        life.begin()
        for step in life.names:
            life.do(step)
            life.check()
        life.end()
        yield life


@pytest.mark.release
@pytest.mark.parametrize('name', ['faults', 'packs', 'forced'])
def test_preset(name: str, tmp_path: Path) -> None:
    with _lived(name, tmp_path) as life:
        assert any(version.is_concurrent for version in life.live.head.history())


@pytest.mark.release
def test_policies_restore_the_redundancy_without_a_command(tmp_path: Path) -> None:
    with _lived('unattended', tmp_path) as life:
        assert count_logged(life.live, 'has replaced')


@pytest.mark.release
def test_oracle_notices_a_lost_commit_of_a_client(tmp_path: Path) -> None:
    with closing(Life(1, tmp_path, print, preset=PRESETS['faults'])) as life:
        life.begin()
        life.start_load(BUSY)
        life.live.must('truncate', '-y', hex(life.live.head.tid))
        with pytest.raises(Violation, match='lost: client'):
            life.stop_load()
