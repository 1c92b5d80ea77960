"""What is generated of the docs, and the stubs, are up to date."""
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


@pytest.mark.skipif(not (ROOT / 'tools').exists(), reason='not a checkout')
def test_what_is_generated_is_up_to_date():
    done = subprocess.run([sys.executable, ROOT / 'tools' / 'reference', '--check'],
                          capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
