"""The stack files, and the diffs of the manual that lead from one to the next."""
import re
from typing import Any

import pytest

from ..forkserver import ROOT
from ..rehearsal.manual import Manual, sides

MANUAL = Manual(lambda path: (ROOT / path).read_text())
SWARM = 'Edit the stack file for Swarm'
COMPOSE = 'Edit the file for Compose'
GROWTH = 'containers', 'From one container to three'


def load(text: str) -> Any:
    return pytest.importorskip('yaml').safe_load(text)


def test_growth_begins_with_the_service_that_the_move_has_added() -> None:
    _, moved = map(load, sides(MANUAL.listing('replace-relstorage', SWARM, 'diff')))
    before, _ = map(load, sides(MANUAL.listing(*GROWTH, 'diff')))
    del moved['version'], moved['services']['backend'], moved['services']['db']
    del moved['volumes']['vol-site-data'], moved['networks']['nw-public']
    assert before == moved


def test_growth_ends_with_the_complete_file() -> None:
    _, after = map(load, sides(MANUAL.listing(*GROWTH, 'diff')))
    assert after == load((ROOT / 'deploy/container/three-servers.yaml').read_text())


@pytest.mark.parametrize('heading, name', [(SWARM, 'swarm'), (COMPOSE, 'compose')])
def test_the_page_shows_the_complete_example(heading: str, name: str) -> None:
    _, shown = sides(MANUAL.listing('replace-relstorage', heading, 'diff'))
    text = (ROOT / ('deploy/container/cookieplone-%s.yaml' % name)).read_text()
    assert shown == re.sub(r'(?m)^#.*\n', '', text)
