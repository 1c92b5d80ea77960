"""A zope.conf as people save it."""
import os
import subprocess
import sys
from pathlib import Path

import pytest

from neo.copying.zodb.zope_file import ZopeFile
from neo.history.errors import MigrationError

CONF = """\
# Caf\xe9
instancehome /app
<zodb_db main>
  <mappingstorage/>
  mount-point /
</zodb_db>
"""


def saved(folder: Path, text: str, encoding: str = 'utf-8') -> str:
    (folder / 'zope.conf').write_text(text, encoding)
    return 'zconfig://%s/zope.conf' % folder


@pytest.mark.parametrize('encoding', ['utf-8', 'utf-8-sig', 'utf-16', 'latin-1'])
def test_any_encoding_of_a_comment(tmp_path: Path, encoding: str) -> None:
    assert ZopeFile.at(saved(tmp_path, CONF, encoding)) is not None


@pytest.mark.long
def test_an_ascii_locale(tmp_path: Path) -> None:
    program = 'from %s import ZopeFile; assert ZopeFile.at(%r)' % (ZopeFile.__module__,
                                                                   saved(tmp_path, CONF))
    ascii_only = {'LC_ALL': 'C', 'PYTHONUTF8': '0', 'PYTHONCOERCECLOCALE': '0'}
    subprocess.run([sys.executable, '-c', program], env=os.environ | ascii_only, check=True)


@pytest.mark.parametrize('text, cause', [
    (CONF.replace('/app', '/caf\xe9'), 'line 2 has a character that is not UTF-8'),
    (CONF.replace('</zodb_db>', ''), '<zodb_db> is not closed')])
def test_the_real_cause_is_named(tmp_path: Path, text: str, cause: str) -> None:
    with pytest.raises(MigrationError, match=cause):
        ZopeFile.at(saved(tmp_path, text, 'latin-1'))
