"""The figures of each turn so far, and the file that lets a run continue."""
import hashlib
import json
import sys
from pathlib import Path

from .trials import Figures

NOW, PREVIOUS = 'now', 'previous'


def fingerprint(*roots: Path) -> str:
    """Identify the code that the figures depend on: the products and the benchmarks.

    The manual, CHANGES and the rules for judging may change after a run.
    """
    here = Path(__file__).parent
    paths = [path for path in sorted(here.parent.rglob('*.py')) if path.parent != here]
    paths.append(here / 'trials.py')
    for root in roots:
        paths += [path for path in sorted(root.glob('neo/**/*.py'))
                  if not path.is_relative_to(root / 'neo' / 'tests')]
    digest = hashlib.sha256()
    for path in paths:
        digest.update(path.read_bytes())
    return digest.hexdigest()


class Results:

    def __init__(self, path: Path | None, code: str) -> None:
        """Continue with the file's figures if they are those of this `code`."""
        self._path = path
        self._code = code
        self._turns: dict[str, list[dict[str, Figures]]] = {}
        if path is None or not path.exists():
            return
        saved = json.loads(path.read_text())
        if saved['code'] == code:
            self._turns = saved['turns']
        else:
            print('%s has the figures of other code: starting again' % path, file=sys.stderr)

    def turns(self, benchmark: str, setup: str) -> list[dict[str, Figures]]:
        """Return the figures of each turn, by side.  Only NEO has the side PREVIOUS."""
        return self._turns.get('%s, %s' % (benchmark, setup), [])

    def add(self, benchmark: str, setup: str, sides: dict[str, Figures]) -> None:
        self._turns.setdefault('%s, %s' % (benchmark, setup), []).append(sides)
        if self._path is None:
            return
        self._path.parent.mkdir(parents=True, exist_ok=True)
        new = self._path.with_name(self._path.name + '.new')
        new.write_text(json.dumps({'code': self._code, 'turns': self._turns}, indent=1))
        new.replace(self._path)
