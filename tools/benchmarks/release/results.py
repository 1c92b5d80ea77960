"""The figures of each round so far, and the file that lets a run continue."""
import hashlib
import json
import platform
import sys
from pathlib import Path

from ..peers import ROOT, BenchError
from ..rounds import Figures
from .tables import Side


def fingerprint(*roots: Path) -> str:
    """Identify what the figures depend on: the machine, the products and the benchmarks.

    The manual, the tables, the exemptions and the rules for judging may change after a run.
    """
    here = Path(__file__).parent
    paths = [path for path in sorted(here.parent.rglob('*.py')) if path.parent != here]
    paths += [here / 'command.py', ROOT / 'neo' / 'setup' / 'files' / 'tested.txt']
    for root in roots:
        paths += [path for path in sorted(root.glob('neo/**/*.py'))
                  if not path.is_relative_to(root / 'neo' / 'tests')]
    digest = hashlib.sha256((platform.node() + sys.version).encode())
    for path in paths:
        digest.update(path.read_bytes())
    return digest.hexdigest()


class Results:

    def __init__(self, path: Path | None, code: str) -> None:
        """Continue with the file's figures if they are those of this `code`."""
        self._path = path
        self._code = code
        self._rounds: dict[str, list[dict[str, Figures]]] = {}
        if path is None or not path.exists():
            return
        saved = json.loads(path.read_text())
        if saved['code'] != code:
            print('%s is of other code or another machine: starting again' % path, file=sys.stderr)
        elif saved['failure']:
            raise BenchError('an earlier run of this code failed. Find the cause, and then remove'
                             ' %s\n%s' % (path, saved['failure']))
        else:
            self._rounds = saved['rounds']

    def rounds(self, benchmark: str, *sides: Side) -> list[dict[Side, Figures]]:
        """Return the rounds in which all these sides had a turn."""
        return [{side: turns[str(side)] for side in sides}
                for turns in self._rounds.get(benchmark, [])
                if all(str(side) in turns for side in sides)]

    def add(self, benchmark: str, turns: dict[Side, Figures]) -> None:
        by_name = {str(side): figures for side, figures in turns.items()}
        self._rounds.setdefault(benchmark, []).append(by_name)
        self.save()

    def save(self, failure: str = '') -> None:
        """With a `failure`, no run continues: a rare loss of data would not show again."""
        if self._path is None:
            return
        self._path.parent.mkdir(parents=True, exist_ok=True)
        new = self._path.with_name(self._path.name + '.new')
        content = {'code': self._code, 'failure': failure, 'rounds': self._rounds}
        new.write_text(json.dumps(content, indent=1))
        new.replace(self._path)
