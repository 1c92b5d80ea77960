"""What a standby saves before it removes the end of its history."""
import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZODB
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64, z64

from ...client.exception import NEOStorageError
from ...history.file_limits import LONGEST
from ...scripts import neoctl
from ...standby.rescue import rescue, verify
from ..advice import advised
from ..backup.sites import Site, contents
from ..daemons import Cluster


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with Cluster() as cluster:
        (tmp_path / 'backup').mkdir()
        yield Site(cluster, tmp_path)


def saved(site: Site, after: int, last: int) -> tuple[Path, Any]:
    path = Path(rescue(site.storage, after, last, str(site.folder)))
    assert list(site.folder.iterdir()) == [path]
    return path, closing(FileStorage(str(path / 'Data.fs'), blob_dir=str(path / 'blobs')))


def test_records_blobs_and_deletions_are_saved(site: Site) -> None:
    shared = site.commit({0: b'shared', 1: b'one'})
    first = site.commit({2: b'two'}, {3: b'blob'})
    last = site.commit({1: None})
    expected = {oid: found for oid, found in site.contents().items() if oid}
    site.commit({2: b'later'})
    path, opened = saved(site, shared, last)
    with opened as file:
        assert [(u64(it.tid), {u64(record.oid) for record in it}) for it in file.iterator()] == [
            (first, {2, 3}), (last, {1})]
        assert contents(file, Site.OIDS) == expected
        with pytest.raises(POSKeyError):
            file.loadBlob(p64(2), p64(first))
    assert not list(path.glob('0*'))


@pytest.mark.parametrize('name', ['Data.fs', '*.blob'])
def test_a_copy_that_differs_is_noticed(site: Site, name: str) -> None:
    last = site.commit({0: b'precious'}, {1: b'precious'})
    path = rescue(site.storage, 0, last, str(site.folder))
    file, = Path(path).rglob(name)
    file.chmod(0o600)
    file.write_bytes(file.read_bytes().replace(b'precious', b'previous'))
    with pytest.raises(NEOStorageError, match='differs'):
        verify(site.storage, 0, last, path)


def test_long_metadata_is_saved_in_files(site: Site) -> None:
    storage, text = site.storage, b'x' * (LONGEST + 1)
    transaction = TransactionMetaData(b'anna', text, {'note': text})
    storage.tpc_begin(transaction)
    storage.store(z64, z64, b'data', '', transaction)
    storage.tpc_vote(transaction)
    tid = u64(storage.tpc_finish(transaction))
    path, opened = saved(site, 0, tid)
    with opened as file:
        assert [(it.user, it.description, it.extension) for it in file.iterator()] == [
            (b'anna', text[:LONGEST], {})]
    assert {it.suffix: it.read_bytes() for it in path.glob('%016x.*' % tid)} == {
        '.description': text, '.extension': transaction.extension_bytes}


def test_nothing_is_left_of_an_incomplete_copy(site: Site) -> None:
    last = site.commit({0: b'data'})
    with pytest.raises(NEOStorageError, match='has changed'):
        rescue(site.storage, 0, last + 1, str(site.folder))
    with pytest.raises(NEOStorageError, match='rescue-dir'):
        rescue(site.storage, 0, last, str(site.folder / 'missing'))
    assert not list(site.folder.iterdir())


def test_neoctl_lists_them(site: Site, capsys: pytest.CaptureFixture[str]) -> None:
    def listed(*arguments: Any, status: int = 0) -> str:
        assert neoctl.main(['print', 'rescued', *map(str, arguments)]) == status
        return ''.join(capsys.readouterr())

    assert 'no rescued transactions' in listed(site.folder)
    db = ZODB.DB(site.storage)
    shared = u64(db.lastTransaction())
    for note in 'first', '/shop/\u202eorders\nadd':
        with db.transaction(note) as connection:
            connection.transaction_manager.get().user = 'anna'
            connection.root()[note] = 1
    last = u64(db.lastTransaction())
    path = Path(rescue(site.storage, shared, last, str(site.folder)))
    (site.folder / (path.name + '.part')).mkdir()
    *words, _ = advised(listed(status=1), 'as in `neoctl print rescued /var/lib/neo`')
    assert neoctl.main([*words, str(site.folder)]) == 0 and 'anna' in capsys.readouterr().out
    title, _, line = listed(site.folder).splitlines()
    assert title == '%s: 2 transactions' % path and listed(path) == listed(site.folder)
    assert line.startswith('  %#018x | 20' % last) and '\u202e' not in line
    assert '| anna | /shop/' in line and line.endswith('add | 1 object: PersistentMapping')
    conf = site.folder / 'neo.conf'
    conf.write_text('[admin]\nrescue-dir = %s\n' % site.folder)
    entry, = json.loads(text := listed('--json', '-f', conf))
    assert '\u202e' not in text and '\u202e' in entry['transactions'][1]['description']
    assert (entry['problem'], entry['transactions'][0]['description']) == (None, 'first')
    assert entry['transactions'][1]['classes'] == {'persistent.mapping.PersistentMapping': 1}

    data = (path / 'Data.fs').read_bytes()
    for damaged in data[:-20], data[:30], b'', data[:60] + bytes(len(data) - 60):
        (path / 'Data.fs').write_bytes(damaged)
        assert listed(site.folder, status=1).splitlines()[-1].startswith('  Data.fs is ')
    (path / 'Data.fs').unlink()
    assert 'Data.fs cannot be read' in listed(site.folder, status=1)
    assert 'No such file' in listed(site.folder / 'missing', status=1)
    assert 'give the directory' in listed(status=1)
