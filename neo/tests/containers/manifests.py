"""Reads deploy/kubernetes."""
from pathlib import Path
from typing import Any

import pytest


def resources(deploy: Path) -> dict[str, Any]:
    """Return what `kubectl apply -k` would apply, as `parse` does."""
    directory = deploy / 'kubernetes'
    settings = pytest.importorskip('yaml').safe_load((directory / 'kustomization.yaml').read_text())
    image, = settings['images']
    text = '---\n'.join((directory / name).read_text() for name in settings['resources'])
    text = text.replace('image: %(name)s\n' % image, 'image: %(newName)s:%(newTag)s\n' % image)
    return parse(text)


def parse(text: str) -> dict[str, Any]:
    """Return the resources named `neo` by their kinds, and the others as `KIND/NAME`."""
    return {('%s/%s' % (it['kind'], it['metadata']['name'])).removesuffix('/neo'): it
            for it in pytest.importorskip('yaml').safe_load_all(text)}
