"""A server into which a site is being migrated."""
import pytest

from ..migrate.stores import Store
from .backends import backend_of

pytestmark = pytest.mark.release


def test_packs_wait_until_the_site_has_moved(new_server, tmp_path, monkeypatch):
    """Step 3 was called off, and editors have returned to RelStorage for a while."""
    server = new_server('volume', KEEP_HISTORY='0').start()
    server.wait_log('keep-history')
    with Store('sqlite', tmp_path / 'old') as old:
        uri = backend_of(old)
        assert 'Do not switch' in server.run('neomigrate', '-s', uri, '-c', 'main', status=1)
        monkeypatch.setenv('RELSTORAGE_READ_ONLY', 'on')
        server.run('neomigrate', '-s', uri, '-c', 'main')
        assert 'waits for the first commit after the migration' in server.ctl('print', 'summary')
        backend_of(old)
        server.run('neomigrate', '-s', uri, '-c', 'main')
    assert 'automatic pack' not in server.log()
    server.edit('moved')
    server.wait_log('an automatic pack', 120)
