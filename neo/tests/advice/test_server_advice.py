"""A neoserver runs the daemons' code, but takes neither their file nor most of their options.  So a
message names a setting through neo/protocol/wording.py, and names no daemon's program."""
import ast
import re
import tomllib
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...configuration import options
from ...protocol.wording import setting, several_settings, variable
from ...server import settings as server
from .catalog import PACKAGE

EXCEPTIONS = Path(__file__).with_name('not_for_servers.toml')
KEYS = {option.key for option in options.OPTIONS}
FLAGS = '|'.join(KEYS - {*server.KEYS} | {'hostname', 'section', 'check-config', '%s'})
WITH_HYPHEN = '|'.join(key for key in KEYS if '-' in key)
OF_DAEMONS = re.compile(r'''
    (?<![\w-]) --(%s) (?![\w-]|:\ )     # but for a label, to which a daemon adds the variable
  | `(%s|upstream-\*) (`|\ =)
  | (?<![\w`-]) (%s) (?![\w-])
  | \bneo(master|storage|admin)\b
  | neo\.conf
''' % (FLAGS, '|'.join(KEYS), WITH_HYPHEN), re.VERBOSE)


def strings(path: Path) -> Iterator[str]:
    if path.suffix != '.py':
        yield from path.read_text().splitlines()
        return
    nodes = list(ast.walk(ast.parse(path.read_text())))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str):
            if node not in docstrings and ' ' in node.value:
                yield node.value


def sources(package: Path) -> Iterator[tuple[str, Path]]:
    for path in sorted(package.rglob('*')):
        module = path.relative_to(package).as_posix()
        is_product = not module.startswith(('tests/', 'simulation/'))
        if is_product and path.suffix in ('.py', '.js', '.html'):
            yield module, path


def problems(package: Path, exceptions: dict[str, dict[str, str]]) -> Iterator[str]:
    unused = {(start, quote) for start in exceptions for quote in exceptions[start]}
    known = set(unused)
    for module, path in sources(package):
        for text in filter(OF_DAEMONS.search, strings(path)):
            excuses = {(start, quote) for start, quote in known
                       if module.startswith(start) and quote in text}
            unused -= excuses
            if not excuses:
                yield '%s: %r' % (module, text)
    for start, quote in sorted(unused):
        yield 'the exception %r of %s is no longer needed' % (quote, start)


@pytest.mark.release
def test_no_message_advises_what_only_a_daemon_takes() -> None:
    assert list(problems(PACKAGE, tomllib.loads(EXCEPTIONS.read_text()))) == []


@pytest.mark.parametrize('advice', [
    'restart it with --reset-masters', 'run `neostorage --reset`', 'start neoadmin',
    'set `tls = accept`', 'check `bind`', 'raise background-share', 'edit neo.conf'])
def test_such_advice_is_found(tmp_path: Path, advice: str) -> None:
    (tmp_path / 'health.py').write_text('ADVICE = %r' % advice)
    assert list(problems(tmp_path, {})) == ['health.py: %r' % advice]


def test_a_server_takes_each_variable_that_a_message_names() -> None:
    taken = {variable(key) for key in options.KEYS - {*server.OF_ONE_NODE}}
    named = set()
    for _, path in sources(PACKAGE):
        code = path.read_text()
        if 'wording import' not in code:
            continue
        for node in ast.walk(ast.parse(code)):
            if isinstance(node, ast.Call):
                by_function = {'setting': node.args[:1], 'several_settings': node.args}
                keys = by_function.get(ast.unparse(node.func), [])
                named |= {str(key.value) for key in keys if isinstance(key, ast.Constant)}
    assert 'tls' in named
    assert [key for key in named if variable(key) not in taken] == []


def test_a_setting_is_named_for_both_kinds_of_reader() -> None:
    assert setting('http-hosts') == 'NEO_HTTP_HOSTS (`http-hosts` in a file)'
    assert setting('tls', 'accept') == 'NEO_TLS=accept (`tls = accept` in a file)'
    assert several_settings('ca', 'cert', 'key') == (
        'NEO_CA, NEO_CERT and NEO_KEY (`ca`, `cert` and `key` in a file)')
