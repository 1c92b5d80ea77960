"""The manual builds into a site without warnings, and its search works without a server."""
import subprocess
import sys
from pathlib import Path

import pytest

from ..pages import DOCS
from .browser import Browser


@pytest.mark.release
@pytest.mark.timeout(1200)
def test_the_search_finds_an_emergency(tmp_path: Path) -> None:
    pytest.importorskip('sphinx')
    site = tmp_path / 'site'
    subprocess.run([sys.executable, '-m', 'sphinx', '--quiet', '--fail-on-warning', DOCS, site],
                   check=True)
    with Browser(tmp_path / 'profile') as browser:
        browser.open((site / 'search.html').as_uri() + '?q=disk+is+full')
        browser.shows('matching the search query. Emergencies > The disk is full')
