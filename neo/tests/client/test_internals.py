"""NEO's own programs use a Storage only through its public members, such as `internals`."""
import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
STORAGE = ROOT / 'client' / 'Storage.py'
PRIVATE = '|'.join(set(re.findall(r'self\.(_[a-z]\w*)', STORAGE.read_text())))
OF_ANOTHER = r"(?:(?<!self)(?<!engine)(?<!super\(\))\.|attr\(.*')"


def intrusions(source: str) -> list[str]:
    """Return the private names of Storage that are taken from another object, or in a subclass."""
    found = re.findall(r'%s(%s)\b' % (OF_ANOTHER, PRIVATE), source)
    if 'Storage):' in source:
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.ClassDef) and any(
                    ast.unparse(base).endswith('Storage') for base in node.bases):
                found += re.findall(r'\b(%s)\b' % PRIVATE, ast.unparse(node))
    return found


def test_only_storage_py_uses_the_private_members_of_a_storage() -> None:
    assert not [(path, name) for path in ROOT.rglob('*.py')
                if path != STORAGE and not path.is_relative_to(ROOT / 'tests')
                for name in intrusions(path.read_text())]


@pytest.mark.parametrize('source', ['self.storage._access.run()', "getattr(other, '_access', None)",
                                    'class Mine(Storage):\n def run(self): self._access'])
def test_an_intrusion_would_be_noticed(source: str) -> None:
    assert intrusions(source) == ['_access']
