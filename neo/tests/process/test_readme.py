"""What a newcomer types: the commands and scripts of README, and those of docs/applications.md."""
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from textwrap import dedent

import pytest

from ..pages import DOCS, text

ROOT = DOCS.parent
README = (ROOT / 'README').read_text()


class Run:
    """`make run`, at ports that are free, with the environment of this process."""

    def __init__(self, folder: Path) -> None:
        assert '\n    make run ' in README
        self.process = subprocess.Popen(
            ['make', '-s', '-o', '%s/.installed' % sys.prefix, 'run', 'VENV=' + sys.prefix,
             'DIR=%s' % folder], cwd=ROOT, stdout=subprocess.PIPE, text=True,
            start_new_session=True)     # so that Ctrl-C is for all that it has started
        self.master = self.admin = ''

    def wait(self) -> None:
        """Until it runs."""
        assert self.process.stdout
        said = ''
        while 'Ctrl-C' not in said:
            line = self.process.stdout.readline()
            assert line, said
            said += line
        found = re.search(r'Clients connect to (\S+:\d+)[^:]*, neoctl to (\S+:\d+)', said)
        assert found, said
        self.master, self.admin = found.groups()

    def stop(self) -> None:
        os.killpg(self.process.pid, signal.SIGINT)
        self.process.wait(60)

    def python(self, script: str) -> str:
        """What it prints, with this cluster in place of the one that it names."""
        return self._run([sys.executable, '-c', re.sub(
            r'[\d.]+:10000([ ,][\d.]+:10000)*', self.master, script)])

    def shell(self, command: str) -> str:
        return self._run(['sh', '-c', command.replace('.venv/', sys.prefix + '/')])

    def _run(self, command: list[str]) -> str:
        done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True,
                              env={**os.environ, 'NEO_ADMIN': self.admin})
        assert done.returncode == 0, done.stderr
        return done.stdout


@pytest.fixture(scope='module')
def run(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Run]:
    run = Run(tmp_path_factory.mktemp('run'))
    try:
        run.wait()
        yield run
    finally:
        run.stop()


def test_the_readme(run: Run) -> None:
    script = re.search(r'\n\n(    import ZODB\n.*?)\n\n``', README, re.S)
    assert script
    assert run.python(dedent(script[1]) + '''
with db.transaction() as connection:
    print(connection.root.greeting)
''') == 'hello\n'
    command = re.search(r'``(\.venv/bin/neoctl .*?)``', README)
    assert command and 'state      RUNNING' in run.shell(command[1])


def test_an_application(run: Run) -> None:
    page = text('applications.md')
    script = re.search(r'^```python\n(.*?)^```', page, re.S | re.M)
    uri = re.search(r'^    (neo://.*)', page, re.M)
    assert script and uri
    root = 'db.open().root()\n'
    run.python(script[1] + root)
    run.python('''
import ZODB
from zodburi import resolve_uri
storage, options = resolve_uri(%r)
db = ZODB.DB(storage(), **options)
''' % uri[1] + root)


@pytest.mark.release
def test_run_with_certificates() -> None:
    typed = re.search(r'# (make run TLS=\w+)', (ROOT / 'Makefile').read_text())
    assert typed
    done = subprocess.run([*typed[1].split(), '-n', '-s', '-o', '%s/.installed' % sys.prefix,
                           'VENV=' + sys.prefix], cwd=ROOT, capture_output=True, text=True)
    assert 'neosimple' in done.stdout and '--tls' in done.stdout, done.stderr
