"""`neoctl inspect` finds the damage, and the manual's calls repair it."""
import code
import time
from collections.abc import Iterator
from contextlib import closing
from importlib import import_module
from pathlib import Path
from typing import Any

import BTrees.check
import pytest
import transaction
import ZODB
from BTrees.OOBTree import OOBTree, OOBucket
from ZODB.blob import Blob
from ZODB.Connection import TransactionMetaData
from ZODB.FileStorage import FileStorage
from ZODB.utils import u64

from ...client.repairs import RepairError, rebuild_btree
from ...commands.inspect import ADD_PATH, MISSING
from ..advice import advised
from ..commands import run_command
from ..daemons import Cluster
from ..pages import fields_are_documented, files
from .site import Page, Site, oid_of
from .trees import Shallow, Titled, buckets_of, children_of, overwrite


class Console(code.InteractiveConsole):

    def showtraceback(self) -> None:
        raise

    def showsyntaxerror(self, *arguments: Any, **keywords: Any) -> None:
        raise


def paste(cluster: Cluster, script: str, oid: bytes, **names: Any) -> None:
    """Type a script of the manual into a new console."""
    with closing(ZODB.DB(cluster.client())) as db:
        paste_beside(db.open(transaction.TransactionManager()), script, oid, **names)


def paste_beside(connection: Any, script: str, oid: bytes, **names: Any) -> None:
    """The same in a console that has this connection."""
    console = Console({'connection': connection, 'oid': u64(oid), 'past': None, **names})
    scripts = files('investigate.md') | files('troubleshooting.md')
    for line in scripts[script].splitlines():
        is_incomplete = console.push(line)
    assert not is_incomplete


@pytest.fixture
def site() -> Iterator[Site]:
    with Cluster(admin=True) as cluster, closing(Site(cluster)) as made:
        yield made


def entries_of(container: Any) -> list[Any]:
    return list(container.items() if hasattr(container, 'items') else container)


def lose_and_rebuild(site: Site, trees: dict[str, tuple[Any, list[Any]]]) -> None:
    """Check the repair of trees, each given with the nodes to lose."""
    site.root.update({name: tree for name, (tree, _) in trees.items()})
    site.commit()
    expected = {}
    for name, (tree, nodes) in trees.items():
        lost = {key for node in nodes if not isinstance(node, type(tree))
                for key in entries_of(node)}
        expected[name] = [entry for entry in entries_of(tree) if entry not in lost]
    for _, nodes in trees.values():
        for node in nodes:
            site.lose(node)
    found = site.ask('inspect', '--dangling', status=1)
    assert 'Rebuild a BTree' in found['notes'][0]
    assert all('`oid = %#x`' % u64(tree._p_oid) in found['notes'][1] for tree, _ in trees.values())
    assert {(row['path'], row['btree']) for row in found['dangling']} == {
        (name, oid_of(tree)) for name, (tree, _) in trees.items()}
    for _ in range(2):
        for tree, _ in trees.values():
            paste(site.cluster, 'rebuild a BTree', oid=tree._p_oid)
        site.db.storage.sync()
        site.commit()
        for name, (tree, _) in trees.items():
            assert site.root[name] is tree
            assert entries_of(tree) == expected[name] and len(tree) == len(expected[name]), name
            tree._check()
            if not isinstance(tree, Shallow):   # it refuses any subclass
                BTrees.check.check(tree)
    assert site.ask('inspect', '--dangling')['notes'] == []


@pytest.mark.parametrize('kind', ['IOBTree', 'OOTreeSet', *[
    pytest.param(kind, marks=pytest.mark.release)
    for kind in ('OOBTree', 'IIBTree', 'LFBTree', 'OIBTree', 'IITreeSet', 'LLTreeSet')]])
def test_a_tree_keeps_the_entries_of_its_other_buckets(site: Site, kind: str) -> None:
    trees = {}
    for name, places in {'first': [0], 'middle': [3], 'last': [-1], 'several': [0, 2, 3, -1],
                         'all but one': None, 'all': None}.items():
        tree = getattr(import_module('BTrees.%sBTree' % kind[:2]), kind)()
        tree.update(range(500) if 'Set' in kind else {key: -key for key in range(500)})
        buckets = buckets_of(tree)
        if places is None:
            trees[name] = tree, buckets if name == 'all' else buckets[1:]
        else:
            trees[name] = tree, [buckets[place] for place in places]
    lose_and_rebuild(site, trees)


@pytest.mark.parametrize('kind', [Shallow, Titled])
def test_a_missing_interior_node_loses_no_entry(site: Site, kind: Any) -> None:
    trees = {}
    for name, place in {'first': 0, 'middle': 1, 'last': -1}.items():
        tree = kind({key: key for key in range(100)})
        tree.title = name
        assert isinstance(children_of(tree)[place], kind)
        trees[name] = tree, [children_of(tree)[place]]
    tree = kind({key: key for key in range(100)})
    trees['and a bucket'] = tree, [children_of(tree)[0], buckets_of(tree)[-2]]
    tree = kind({key: key for key in range(10)})
    trees['only a bucket'] = tree, [buckets_of(tree)[0]]
    lose_and_rebuild(site, trees)
    if kind is Titled:
        site.connection.cacheMinimize()
        assert (site.root['last'].title, site.root['last'].assigned) == ('last', 100)


@pytest.mark.release
def test_the_tree_is_named_at_the_end_of_a_long_chain_of_buckets(site: Site) -> None:
    tree = site.root['tree'] = OOBTree({key: key for key in range(10_000)})
    site.commit()
    node = children_of(tree)[0]
    bucket = children_of(node)[-1]
    site.lose(node)
    assert site.ask('inspect', site.lose(bucket), '--path')['btree'] == oid_of(tree)


def test_only_a_part_of_a_tree_has_the_advice(site: Site) -> None:
    tree = site.root['tree'] = OOBTree({key: key for key in range(100)})
    whole = tree[0] = OOBTree()
    alone = site.root['alone'] = OOBucket()
    site.commit()
    for stored in whole, alone:
        found = site.ask('inspect', site.lose(stored), '--path')
        assert (found['btree'], found['notes']) == (None, [MISSING])
    lost = site.lose(buckets_of(tree)[2])
    printed = site.ctl('inspect', lost, '--path').stdout
    assert 'BTree    %#x\n' % int(oid_of(tree), 16) in printed and 'Rebuild a BTree' in printed
    assert 'Rebuild a BTree' in site.ctl('inspect', oid_of(tree)).stdout
    assert ' BTree ' in site.ctl('inspect', '--dangling').stdout.splitlines()[1]
    fields_are_documented('inspect', site.ask('inspect', '--dangling', status=1))


def test_a_tree_with_an_empty_replacement_is_repaired(site: Site) -> None:
    tree = site.root['tree'] = OOBTree({key: key for key in range(100)})
    site.commit()
    bucket = buckets_of(tree)[2]
    expected = [key for key in tree if key not in bucket]
    bucket.__setstate__(((),))
    bucket._p_changed = True
    site.commit()
    assert site.ask('inspect', '--dangling', status=1)['broken_btree_count'] == 1
    paste(site.cluster, 'rebuild a BTree', oid=tree._p_oid)
    site.db.storage.sync()
    site.commit()
    assert list(tree) == expected
    assert site.ask('inspect', '--dangling')['notes'] == []


def test_an_interior_node_is_not_rebuilt(site: Site) -> None:
    tree = site.root['tree'] = Shallow({key: key for key in range(100)})
    site.commit()
    with pytest.raises(RepairError, match='only a part of a BTree'):
        paste(site.cluster, 'rebuild a BTree', oid=children_of(tree)[0]._p_oid)


def test_an_outdated_root_is_rebuilt_once_inspect_has_named_it(site: Site) -> None:
    tree = site.root['tree'] = OOBTree({key: key for key in range(100)})
    site.commit()
    old, _ = site.db.storage.load(tree._p_oid)
    tree.update({key: key for key in range(100, 200)})
    site.commit()
    overwrite(site.db.storage, {tree._p_oid: old})
    with pytest.raises(RepairError) as refusal:
        rebuild_btree(site.connection, tree._p_oid)
    command = advised(str(refusal.value), 'If `neoctl inspect --dangling`')
    assert site.ask(*command, status=1)['broken_btrees'][0]['oid'] == oid_of(tree)
    assert rebuild_btree(site.connection, tree._p_oid, is_root=True).entries == 200
    assert site.ask(*command)['notes'] == []


def test_the_scripts_can_be_mixed_and_repeated_in_one_console(site: Site) -> None:
    page = Page()
    tree = site.root['tree'] = OOBTree({'page': page})
    site.commit()
    lost = site.lose(page)
    assert site.ask('inspect', '--dangling', status=1)['notes'] == [MISSING]
    assert site.ask('inspect', lost)['notes'] == [ADD_PATH]
    site.db.storage.pack(time.time() + 1, None, gc=False)      # or an undo would be the cure
    replace = site.connection, 'replace a missing object', page._p_oid
    paste_beside(site.connection, 'rebuild a BTree', tree._p_oid)
    with pytest.raises(RepairError, match='must be a new persistent object'):
        paste_beside(*replace, replacement=tree)
    paste_beside(*replace, replacement=Page(text='first'))
    paste_beside(site.connection, 'rebuild a BTree', tree._p_oid)
    with pytest.raises(RepairError, match='is not missing'):
        paste_beside(*replace, replacement=Page(text='second'))
    assert site.ask('inspect', '--dangling')['notes'] == []
    assert site.ask('inspect', lost, '--path')['path'] == 'tree/page'
    assert b'first' in site.db.storage.load(page._p_oid)[0]


@pytest.mark.release
def test_lost_files_are_listed_until_they_are_replaced(tmp_path: Path) -> None:
    path, blobs = tmp_path / 'Data.fs', tmp_path / 'blobs'
    names = 'uploaded', 'deleted', 'kept', 'garbage'
    with closing(ZODB.DB(FileStorage(str(path), blob_dir=str(blobs)))) as db:
        with db.transaction() as connection:
            connection.root().update({name: Page(file=Blob(b'lost')) for name in names})
            connection.root().update(empty=Blob(), healthy=Blob(b'fine'), text=Page(a='ZODB.blob'))
        with db.transaction() as connection:
            del connection.root.garbage
    for file in blobs.rglob('*.blob'):
        if file.read_bytes() == b'lost':
            file.unlink()
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        done = run_command('neomigrate', '-s', path, '-b', blobs, '-d', cluster.masters,
                           '-c', 'test', '--lost-blobs')
        command = advised(done.stderr, 'in use, run `neoctl inspect --dangling`')
        with closing(Site(cluster)) as site:
            kept = site.root['kept'].file
            for _ in 'without the index', 'with it':
                found = site.ask(*command, status=1)
                assert sorted(row['path'] for row in found['lost_blobs']) == [
                    'deleted/file', 'kept/file', 'uploaded/file']
                assert (found['lost_blob_count'], found['dangling_count']) == (3, 0)
                assert site.ctl('pack', '-y').returncode == 0
            assert 'not read again' in found['notes'][-1]
            fields_are_documented('inspect', found)
            printed = site.ctl(*command, '--limit', 2).stdout
            assert 'Blobs without a file (2 of 3)' in printed and 'Replace a lost file' in printed
            assert 'blob     its file is LOST' in site.ctl('inspect', oid_of(kept)).stdout
            printed = site.ctl('inspect', oid_of(site.root['kept'])).stdout
            assert 'file (its file is LOST)' in printed
            assert not site.ask('inspect', oid_of(site.root['empty']))['lost_blob']

            site.root['uploaded'].file = Blob(b'again')
            del site.root['deleted']
            site.commit()
            assert site.ask(*command, status=1)['lost_blob_count'] == 1
            paste(cluster, 'replace a lost file', oid=kept._p_oid, content=b'found')
            assert site.ask(*command)['lost_blobs'] == []
            with pytest.raises(RepairError, match='has not lost its file'):
                paste(cluster, 'replace a lost file', oid=site.root['healthy']._p_oid, content=b'')
            with pytest.raises(RepairError, match='not a blob'):
                paste(cluster, 'replace a lost file', oid=site.root['text']._p_oid, content=b'')
            site.db.storage.sync()
            site.commit()
            with kept.open() as file, site.root['healthy'].open() as healthy:
                assert (file.read(), healthy.read()) == (b'found', b'fine')
            assert site.root['text'].a == 'ZODB.blob'


def test_the_index_hides_no_form_of_a_lost_blob(site: Site) -> None:
    forms = [b'cZODB.blob\nBlob\n.N.', b'cZODB.blob\nBlob\nq\x01.N.',
             b'\x80\x03cZODB.blob\nBlob\nq\x00.\x80\x03N.',
             b'\x80\x02X\t\0\0\0ZODB.blobX\x04\0\0\0Blob\x86N\x86.\x80\x02N.']
    pages = site.root['pages'] = [Page() for _ in forms]
    site.commit()
    storage, metadata = site.db.storage, TransactionMetaData()
    storage.tpc_begin(metadata)
    for page, form in zip(pages, forms):
        storage.store(page._p_oid, page._p_serial, form, '', metadata)
    storage.tpc_vote(metadata)
    storage.tpc_finish(metadata)
    assert site.ctl('pack', '-y').returncode == 0
    assert site.ask('inspect', '--dangling', status=1)['lost_blob_count'] == len(forms)
