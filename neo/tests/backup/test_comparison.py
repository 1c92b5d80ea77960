"""`--check` with a cluster.  test_random.py shows that packs and truncations are no differences."""
import pytest

from neo.backup.store.entries import METADATA, STORED, STORED_BLOB
from neo.protocol.limits import BLOB_CHUNK

from .sites import Site, address, fails, succeeds
from .test_losses import lose


def test_it_says_how_far_the_backup_is_behind(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    first = site.commit({0: b'root 1 2', 1: b'one'}, {2: b'2' * (BLOB_CHUNK + 1)})
    site.commit({1: b'two'})
    site.back_up()
    check = '--check', site.folder, *address(site.cluster)
    said = succeeds(*check)
    assert 'equals cluster test in 2 transactions' in said and 'has the last transaction' in said
    site.truncate(first)
    site.commit({0: b'root'})
    site.pack()
    said = succeeds(*check)
    assert 'in 1 transaction,' in said and 'rolled back' in said and '2 transactions behind' in said
    monkeypatch.setenv('NEO_CLUSTER', 'test')
    monkeypatch.setenv('NEO_MASTERS', site.cluster.masters)
    assert 'equals' not in succeeds('--check', site.folder)
    assert 'equals' in succeeds('--check', site.folder, '-c', 'test')
    site.truncate(0)
    assert 'has no transaction of the current timeline' in fails(*check)


def test_it_finds_what_differs_on_either_side(single: Site) -> None:
    site = single
    site.commit({0: b'root 1', 1: b'lost'})
    site.pack()
    tid = site.commit({2: b'lost', 3: b'changed', 4: b'not saved'}, {5: b'blob', 6: b'other'})
    skipped = site.commit({7: b'not saved'})
    site.commit({8: b'last'})
    site.back_up()
    with site.open().writing() as directory:
        assert directory.current
        file, = directory.current.files
        entries = list(directory.stored_entries(directory.current.chain, file.name.last))
        by_oid = {entry[1]: entry for entry in entries if entry[0] in (STORED, STORED_BLOB)}
        changed = {by_oid[3]: (*by_oid[3][:4], b'CHANGED', None),
                   by_oid[5]: (*by_oid[5][:6], *by_oid[6][6:])}
        with directory.new_file() as writer:
            for entry in entries:
                if entry not in (by_oid[4], by_oid[7]) and entry[:2] != (METADATA, skipped):
                    writer.add(changed.get(entry, entry))
            directory.add(writer, file)
    lose(site, 'oid IN (1, 2)')
    succeeds('--check', site.folder)
    said = fails('--check', site.folder, *address(site.cluster))
    for text in ('the cluster lacks the latest revision of 1 object: 0x1\n',
                 'the cluster lacks object 0x2 of transaction %#018x' % tid,
                 'object 0x3 of transaction %#018x differs' % tid, 'the backup lacks object 0x4',
                 'object 0x5 of transaction %#018x differs' % tid,
                 'the backup lacks transaction %#018x' % skipped):
        assert text in said
    assert '0x6' not in said
    assert 'differs from cluster test in 2 transactions' in said
