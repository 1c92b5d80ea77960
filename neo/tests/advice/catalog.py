"""The commands that the product's strings name, and the tests that follow them.

    python -m neo.tests.advice.catalog [PATH…]      lists what lacks a test, in these folders
"""
import ast
import sys
import tomllib
from pathlib import Path
from typing import NamedTuple

from . import PROGRAM, command_start

PACKAGE = Path(__file__).resolve().parents[2]
NOT_ADVICE = Path(__file__).with_name('not_advice.toml')


class Mention(NamedTuple):
    """A command begins at `start` in the string `text`."""
    module: str
    text: str
    start: int

    def __str__(self):
        return '%s: %r' % (self.module, self.text[max(0, self.start - 50):self.start + 60])


class Claim(NamedTuple):
    place: str
    quote: str
    source: str

    def covers(self, mention):
        start = mention.start - command_start(self.quote)
        return (mention.module.endswith(self.source) and start >= 0
                and mention.text.startswith(self.quote, start))


def mentions(package):
    for path in sorted(package.rglob('*.py')):
        module, code = path.relative_to(package).as_posix(), path.read_text()
        if module.startswith(('tests/', 'simulation/')) or 'neo' not in code:
            continue
        nodes = list(ast.walk(ast.parse(code)))
        docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
        for node in nodes:
            if node in docstrings:
                continue
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                for found in PROGRAM.finditer(node.value):
                    yield Mention(module, node.value, found.start())


def followed(package):
    """Yield a claim for each call of `advised` in the tests."""
    for path in sorted(package.glob('tests/**/*.py')):
        code = path.read_text()
        if 'advised(' not in code or path.name == 'test_catalog.py':
            continue
        for node in ast.walk(ast.parse(code)):
            if isinstance(node, ast.Call) and getattr(node.func, 'id', '') == 'advised':
                sources = node.args[2:] + [word.value for word in node.keywords
                                           if word.arg == 'source']
                yield Claim('%s:%d' % (path.relative_to(package), node.lineno),
                            ast.literal_eval(node.args[1]),
                            ast.literal_eval(sources[0]) if sources else '')


def not_advice():
    for module, reasons in tomllib.loads(NOT_ADVICE.read_text()).items():
        for quote in reasons:
            yield Claim('%s, %s' % (NOT_ADVICE.name, module), quote, module)


def problems(package, exceptions):
    known = set(mentions(package))
    unclaimed = set(known)
    for claim in [*followed(package), *exceptions]:
        covered = [mention for mention in known if claim.covers(mention)]
        if len(covered) == 1:
            unclaimed.discard(covered[0])
        else:
            yield '%s: %r is in %d messages' % (claim.place, claim.quote, len(covered))
    for mention in sorted(unclaimed):
        yield 'no test follows %s' % (mention,)


if __name__ == '__main__':
    for problem in problems(PACKAGE, not_advice()):
        if any(path in problem for path in sys.argv[1:] or ['']):
            print(problem)
