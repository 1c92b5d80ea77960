"""`ZopeConf` replaces only the main database, and keeps the previous file."""
import getpass
from pathlib import Path

import pytest

from ...configuration.conf_syntax import UsageError
from ...setup.install.zope import ZopeConf

ZOPE = '''%%define INSTANCE %s
instancehome $INSTANCE
# <zodb_db old>
<zodb_db other>
  <filestorage>
    path /other.fs
  </filestorage>
  mount-point /other
</zodb_db>
<zodb_db main>
  cache-size 30000
%s
  mount-point /
</zodb_db>
'''
FILE = '  <filestorage>\n    path $INSTANCE/Data.fs\n  </filestorage>'


@pytest.mark.parametrize('around, storage, database', [
    ('%s', FILE, None), ('<zlibstorage>\n%s\n</zlibstorage>', FILE, None),
    ('%s', '  <blobstorage>\n  blob-dir /b\n%s\n  </blobstorage>' % FILE, None),
    ('%s', '  <zeoclient>\n    server 8100\n  </zeoclient>', 'the <zeoclient>')])
def test_zope_conf(tmp_path: Path, around: str, storage: str, database: str | None) -> None:
    path, before = tmp_path / 'zope.conf', ZOPE % (tmp_path, around % storage)
    path.write_text(before)
    path.chmod(0o640)
    conf = ZopeConf(str(path), '/neo.conf')
    assert (conf.is_switched, conf.present_database()) == (False, database)
    assert conf.user() == getpass.getuser()
    (tmp_path / 'Data.fs').touch()
    assert conf.present_database() == (database or str(tmp_path / 'Data.fs'))
    conf.switch()
    assert path.read_text() == ZOPE % (tmp_path, around % '  %include /neo.conf')
    assert path.stat().st_mode & 0o777 == 0o640 and ZopeConf(str(path), '/neo.conf').is_switched
    assert (tmp_path / 'zope.conf.before-neo').read_text() == before
    with pytest.raises(UsageError, match='was not changed'):
        ZopeConf(str(path), '/another.conf')
