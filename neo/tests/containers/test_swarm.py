"""The stack files, and the diffs of the manual that lead from one to the next."""
from typing import Any

import pytest

from ..forkserver import ROOT
from ..rehearsal.manual import Manual, sides

MANUAL = Manual(lambda path: (ROOT / path).read_text())
GROWTH = 'containers', 'From one container to three'


def load(text: str) -> Any:
    return pytest.importorskip('yaml').safe_load(text)


def test_growth_begins_with_the_service_that_the_move_has_added() -> None:
    _, moved = map(load, sides(MANUAL.listing('replace-relstorage', 'Move the site', 'diff')))
    before, _ = map(load, sides(MANUAL.listing(*GROWTH, 'diff')))
    del moved['services']['backend']
    assert before == moved


def test_growth_ends_with_the_complete_file() -> None:
    _, after = map(load, sides(MANUAL.listing(*GROWTH, 'diff')))
    assert after == load((ROOT / 'deploy/container/three-servers.yaml').read_text())
