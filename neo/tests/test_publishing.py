"""A tag is published only from the project's repository, and only as its own version."""
import re
import subprocess
import sys
import tomllib
from pathlib import Path

import pytest

from .rehearsal import runner
from .release_check import PARTS

ROOT = Path(__file__).parents[2]
ADDRESS = 'https://github.com/Example/NEO'


def check_publishing(checkout: Path, address: str, version: str,
                     *arguments: str) -> subprocess.CompletedProcess[str]:
    (checkout / 'pyproject.toml').write_text('[tool.neo]\nrepository = "%s"\n' % address)
    (checkout / 'neo').mkdir()
    (checkout / 'neo/own_version.py').write_text('__version__ = %r\n' % version)
    return subprocess.run([sys.executable, '-IS', ROOT / 'tools/check-publishing', *arguments],
                          cwd=checkout, capture_output=True, text=True)


@pytest.mark.parametrize('version', ['2.8', '2.8.1', '2.8rc1'])
def test_a_release_gets_the_name_of_its_image(tmp_path: Path, version: str) -> None:
    done = check_publishing(tmp_path, ADDRESS, version, 'v' + version,
                            '--running-in', ADDRESS.lower())
    assert done.returncode == 0, done.stderr
    assert done.stdout == 'ghcr.io/example/neo:%s\n' % version


@pytest.mark.parametrize('address, version, tag, reason', [
    ('', '2.8', 'v2.8', 'address is unset'),
    (ADDRESS + '.git', '2.8', 'v2.8', 'write it as'),
    (ADDRESS + '/', '2.8', 'v2.8', 'write it as'),
    ('https://github.com/Upstream/NEO', '2.8', 'v2.8', 'this workflow runs in'),
    (ADDRESS, '2.8', 'v2.8.1', 'the tag is v2.8.1'),
    (ADDRESS, '2.8.dev0', 'v2.8.dev0', 'not the version of a release'),
])
def test_refusals(tmp_path: Path, address: str, version: str, tag: str, reason: str) -> None:
    done = check_publishing(tmp_path, address, version, tag, '--running-in', ADDRESS)
    assert done.returncode == 1
    assert reason in done.stderr
    assert done.stdout == ''


def test_the_project_has_the_setting() -> None:
    settings = tomllib.loads((ROOT / 'pyproject.toml').read_text())
    assert isinstance(settings['tool']['neo']['repository'], str)


def test_each_job_that_can_publish_needs_the_permit() -> None:
    workflow = (ROOT / '.github/workflows/release.yml').read_text()
    head, *jobs = re.split(r'(?m)^  [\w-]+:\n(?=    (?!tags))', workflow)
    publishers = [job for job in jobs if ': write' in job]
    assert ': write' not in head
    assert len(publishers) == 3
    for job in publishers:
        assert 'needs: [permit, ' in job
    # A condition such as always() could run a job after a refusal.
    assert not re.search(r'\b(if|continue-on-error):', workflow)
    assert 'secrets.' not in workflow


def test_each_part_of_the_release_check_is_a_job_unless_it_measures_speed() -> None:
    workflow = (ROOT / '.github/workflows/release.yml').read_text()
    parts = re.findall(r'- release-check PARTS=(\S+)', workflow)
    assert set(parts) == set(PARTS) - {'applications', 'speed', 'rehearsal'}
    assert re.findall(r'- rehearsal PARTS=(\S+)', workflow) == runner.ALL
