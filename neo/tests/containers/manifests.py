"""Reads deploy/kubernetes."""
from pathlib import Path
from typing import Any

import pytest


def resources(deploy: Path) -> dict[str, Any]:
    """Return the resources named `neo` by their kinds, and the others as `KIND/NAME`."""
    yaml = pytest.importorskip('yaml')
    return {('%s/%s' % (it['kind'], it['metadata']['name'])).removesuffix('/neo'): it
            for path in (deploy / 'kubernetes').glob('*.yaml')
            for it in yaml.safe_load_all(path.read_text())}
