"""`neoctl inspect`, compared with what was stored, and with fsrefs."""
import re
import subprocess
import sys
import time
from contextlib import closing, suppress
from random import Random
from typing import Any

import pytest
from BTrees.IOBTree import IOBTree
from persistent.wref import WeakRef
from zc.zlibstorage import ZlibStorage
from ZODB.blob import Blob
from ZODB.POSException import POSKeyError
from ZODB.serialize import referencesf
from ZODB.utils import p64, u64

from ...client.exception import NEOStorageError
from ...inspection.graph import Graph
from ...inspection.paths import registries
from ...inspection.snapshot import Snapshot
from ...protocol.limits import INDEX_SPAN
from ..advice import advised
from ..commands import run_command
from ..daemons import Cluster
from ..pages import fields_are_documented
from ..zodb import test_reference_index
from ..zodb.test_unreadable_records import spoil
from .site import FOLDER, PAGE, Folder, Page, Site, oid_of

PATH = 'site/a/b/item077'


def test_an_object(site: Site) -> None:
    page = site.fill()
    page.file, page.weak = Blob(bytes(70_000)), WeakRef(site.root['site'])
    edited = site.commit('ed', '/edit')
    found = site.ask('inspect', repr(page._p_oid), '--path')
    fields_are_documented('inspect', found, site.ask('inspect', '--dangling'))
    assert (found['class'], found['id'], found['path']) == (PAGE, 'item077', PATH)
    assert found['bytes'] == len(site.db.storage.load(page._p_oid)[0])
    assert [(row['tid'] == edited, row['user']) for row in found['revisions']] == [
        (True, 'ed'), (False, '')]
    assert [(row['name'], row['class'], row['weak']) for row in found['references']] == [
        ('body', PAGE, False), ('__parent__', FOLDER, False), ('file', 'ZODB.blob.Blob', False),
        ('weak', FOLDER, True)]
    assert sorted([(row['name'], row['path']) for row in found['referrers']]) == [
        ('1', 'site/_components'), ('item077', 'site/a/b/_tree')]
    blob = site.ask('inspect', oid_of(page.file), '--path')
    assert (blob['blob'], blob['path']) == ({'bytes': 70_000, 'store': 'cluster'}, PATH + '/file')
    assert blob['revisions'][0]['bytes'] == blob['bytes'] > 70_000
    printed = site.ctl('inspect', oid_of(page.__parent__), '--path', '--limit', 2).stdout
    assert 'path     site/a/b\n' in printed and 'Referrers (2 of 101)' in printed
    assert site.ask('inspect', 0, '--path')['path'] == '(root)'
    for wrong in [], ['--path'], ['0', '--dangling'], ['--dangling', '--path'], ['news']:
        assert site.ctl('inspect', *wrong).returncode == 2


def test_a_deleted_folder_that_the_registry_still_knows(site: Site) -> None:
    page = site.fill()
    folder = page.__parent__
    del folder.__parent__._tree['b']
    site.commit()
    assert site.ask('inspect', oid_of(page), '--path')['path'] == 'site/_components/1'
    assert site.ask('inspect', oid_of(folder), '--path')['path'] == 'site/_components/1/__parent__'
    del site.root['site']._components
    site.commit()
    found = site.ask('inspect', oid_of(page), '--path')
    assert found['path'] is None and {row['path'] for row in found['referrers']} == {None}


def test_a_missing_folder_has_its_own_path_and_not_that_of_an_item(site: Site) -> None:
    top = site.root['site'] = Folder()
    year = top.add('2026', Folder())
    folder = year.add('12', Folder())
    pages = [folder.add('page%d' % number, Page()) for number in range(60)]
    top._components = IOBTree(dict(enumerate([folder, *pages])))
    site.commit()
    for number in range(40):            # the folder moves into a bucket with a later oid
        year.add('0%d' % number, Page())
    site.commit()
    assert site.ask('inspect', site.lose(folder), '--path')['path'] == 'site/2026/12'


def test_references_to_impossible_oids(site: Site, caplog: Any) -> None:
    oids = [2 ** 62 + 5, 2 ** 63 + 5, 2 ** 64 - 1]
    test_reference_index.Site(site.cluster, caplog).write({0: oids})
    found = site.ask('inspect', '--dangling', status=1)
    assert [int(row['oid'], 16) for row in found['dangling']] == oids
    assert [row['exists'] for row in site.ask('inspect', 0)['references']] == [False] * 3


def test_the_middle_of_a_long_chain_is_left_out(site: Site) -> None:
    last = first = Page()
    for _ in range(150):
        first = Page(next=first)
    site.root['first'] = first
    site.commit()
    assert site.ask('inspect', oid_of(last), '--path')['path'] == (
        'first/' + 'next/' * 48 + '…' + '/next' * 49)


def test_missing_objects_are_those_that_fsrefs_finds(site: Site, tmp_path: Any) -> None:
    page = site.fill()
    site.root['file'] = Blob(bytes(600_000))
    garbage = site.root['garbage'] = Page(lost=Page())
    site.root['weak'] = WeakRef(garbage.lost)
    site.commit()
    del site.root['garbage']
    site.commit()
    assert site.ask('inspect', '--dangling')['dangling'] == []
    unreachable = site.lose(garbage.lost)
    sibling = page.__parent__._tree['item003']
    body, lost = site.lose(sibling.body), site.lose(page)
    found = site.ask('inspect', '--dangling', status=1)
    assert sorted([(row['path'], row['oid'], row['class']) for row in found['dangling']]) == [
        ('site/_components/1', lost, PAGE), ('site/a/b/item003/body', body, PAGE),
        (PATH, lost, PAGE)]
    assert found['reachable'] == found['objects'] - 2       # the garbage, and the page's body
    limited = site.ask('inspect', '--dangling', '--limit', 1, status=1)
    assert (len(limited['dangling']), limited['dangling_count']) == (1, 3)
    missing = site.ask('inspect', lost, '--path')
    assert (missing['exists'], missing['class'], missing['path']) == (False, PAGE, PATH)
    assert missing['revisions'][0]['deleted'] and missing['revisions'][0]['user'] == 'gc'
    assert 'body (MISSING)' in site.ctl('inspect', oid_of(sibling)).stdout

    path = tmp_path / 'Data.fs'
    assert not run_command('neomigrate', '-s', site.cluster.masters, '-c', 'test', '-d', path,
                           '-b', tmp_path / 'blobs').returncode
    printed = subprocess.check_output([sys.executable, '-m', 'ZODB.scripts.fsrefs', path],
                                      text=True)
    pairs = {(int(part.split()[1], 16), int(oid, 16)) for part in printed.split('\n\n')
             for oid in re.findall(r'\toid (\w+)', part)}
    assert pairs - {(u64(garbage._p_oid), int(unreachable, 16))} == {
        (int(row['referrer']['oid'], 16), int(row['oid'], 16)) for row in found['dangling']}

    packed = site.ctl('pack', '-y')
    assert packed.returncode == 0 and 'refers to 2 missing objects' in packed.stderr
    command = advised(packed.stderr, '`neoctl inspect --dangling`', 'packing/collector.py')
    indexed = site.ask(*command, status=1)
    assert indexed['dangling'] == found['dangling'] and 'not read again' in indexed['notes'][-1]
    missing = site.ask('inspect', body, '--path')
    assert (missing['class'], missing['revisions']) == (PAGE, [])


@pytest.mark.release
@pytest.mark.parametrize('seed', range(3))
def test_random_graphs_with_and_without_the_index(site: Site, caplog: Any, seed: int) -> None:
    writer, chance = test_reference_index.Site(site.cluster, caplog), Random(seed)
    oids = [0, *chance.sample(range(1, 3 * INDEX_SPAN), 300), *range(1024, 1300)]
    graph: dict[int, list[int]] = {}
    for _ in range(2):
        changes = {oid: chance.sample(oids, chance.choice([1, 1, 2, 4]))
                   for oid in chance.sample(oids, 400)}
        changes[0] = chance.sample(oids, 10)
        writer.write(changes, p64(u64(site.db.lastTransaction()) + 1))
        graph.update(changes)
        depths, queue = {0: 0}, [0]
        for oid in queue:
            for target in set(graph[oid]) & graph.keys() - depths.keys():
                depths[target] = depths[oid] + 1
                queue.append(target)
        with closing(Graph(Snapshot(writer.storage.internals, False), lambda *_: None)) as found:
            found.build({})
            assert sorted(found.dangling()) == sorted(
                {(oid, it) for oid in depths for it in graph[oid] if it not in graph})
            assert found.reachable == len(depths)
            for oid in chance.sample(queue, 20):
                chain = found.chain(oid)
                assert len(chain) == depths[oid] + 1
                assert all(child in graph[parent] for parent, child in zip(chain, chain[1:]))
                assert sorted(found.referrers(oid)) == sorted(
                    [it for it in graph if oid in graph[it]])
        site.db.pack(time.time() + 86400)
        graph = {oid: graph[oid] for oid in depths}


def test_a_back_pointer_with_the_name_of_a_registry_hides_nothing(site: Site) -> None:
    machine = site.root['workflow'] = Page()
    draft = machine.draft = Page(_sm=machine, guard=Page())
    site.commit()
    site.lose(draft.guard)
    row, = site.ask('inspect', '--dangling', status=1)['dangling']
    assert row['path'] == 'workflow/draft/guard'
    assert site.ask('inspect', oid_of(draft), '--path')['path'] == 'workflow/draft'


@pytest.mark.release
@pytest.mark.parametrize('seed', range(3))
def test_reachable_is_what_a_pack_keeps_whatever_the_detours(site: Site, seed: int) -> None:
    chance = Random(seed)
    pages = [Page() for _ in range(150)]
    for page in pages:
        site.connection.add(page)
        for name in chance.sample(['_sm', '_components', '__parent__', 'a', 'b'], 2):
            target = chance.choice(pages)
            setattr(page, name, chance.choice([target, target, target, [target], WeakRef(target)]))
    site.root.update(zip(['_sm', 'a', 'b'], chance.sample(pages, 3)))
    site.commit()
    for page in chance.sample(pages, 10):
        site.lose(page)
    oids = [0, *[u64(page._p_oid) for page in pages]]
    storage = site.cluster.client()

    def search() -> list[tuple[set[int], list[tuple[int, int]]]]:
        storage.sync()
        snapshot = Snapshot(storage.internals, False)
        results = []
        for detours in [], registries(snapshot), chance.sample(oids, 50), oids:
            with closing(Graph(snapshot, lambda *_: None)) as graph:
                graph.build(detours)
                reached = set(filter(graph.is_reached, oids))
                assert graph.reachable == len(reached)
                for oid in reached - {0}:
                    assert graph.chain(oid)[-2] in graph.referrers(oid)
                results.append((reached, sorted(graph.dangling())))
        return results
    without_index = search()
    site.db.pack(time.time() + 1)
    with_index = search()
    kept = {}
    for oid in oids:
        with suppress(POSKeyError):
            kept[oid] = referencesf(storage.load(p64(oid))[0])
    dangling = {(oid, u64(it)) for oid in kept for it in kept[oid] if u64(it) not in kept}
    assert dangling and 10 < len(kept) < 140
    for result in *without_index, *with_index:
        assert result == (set(kept), sorted(dangling))


def test_zlibstorage() -> None:
    with Cluster(admin=True) as cluster:
        with closing(Site(cluster, ZlibStorage(cluster.client()))) as site:
            page = site.fill()
            assert cluster.client().load(page.__parent__._tree._p_oid)[0].startswith(b'.z')
            assert site.ask('inspect', oid_of(page), '--path')['path'] == PATH


@pytest.mark.release
@pytest.mark.parametrize('is_corrupt', [False, True])
def test_what_cannot_be_read_is_never_called_fine(site: Site, is_corrupt: bool) -> None:
    page = site.fill()
    lost = site.lose(page.__parent__._tree['item099'].body)
    if is_corrupt:
        site.sql("UPDATE obj SET data = x'00' WHERE oid = %d" % u64(page._p_oid))
    else:
        spoil(site.db.storage, page._p_oid)
    found = site.ask('inspect', '--dangling', status=1)
    assert found['unreadable'] == [oid_of(page)] and 'is not known' in found['notes'][-1]
    assert [row['oid'] for row in found['dangling']] == [lost]
    found = site.ask('inspect', oid_of(page), '--path')
    assert ('corrupt' if is_corrupt else 'encrypted') in found['problem']
    assert found['exists'] and found['reference_count'] is None and found['path'] == PATH
    assert 'path     none was found' in site.ctl('inspect', oid_of(page.body), '--path').stdout


def test_an_unreadable_object_alone_fails_the_check(site: Site) -> None:
    spoil(site.db.storage, site.fill()._p_oid)
    assert site.ask('inspect', '--dangling', status=1)['dangling'] == []
    spoil(site.db.storage, site.root._p_oid)
    refused = site.ctl('inspect', '--dangling')
    assert refused.returncode == 1 and 'only the application can follow them' in refused.stderr
    assert site.ask('inspect', 0)['revisions'] and site.ask('log')['transactions']


def test_a_snapshot_ignores_later_commits_and_notices_a_pack(site: Site) -> None:
    page = site.fill()
    snapshot = Snapshot(site.cluster.client().internals, False)
    site.lose(page.body)
    with closing(Graph(snapshot, lambda *_: None)) as graph:
        graph.build({})
        assert graph.dangling() == [] and snapshot.load(u64(page.body._p_oid))
    snapshot.check()
    site.db.pack(time.time() + 1)
    with pytest.raises(NEOStorageError, match='a pack has removed'):
        snapshot.check()


def test_only_the_search_for_lost_blobs_loads_indexed_records(site: Site) -> None:
    class Counting(Graph):
        loaded = 0

        def _describe(self, records: list[Any]) -> list[Any]:
            self.loaded += len(records)
            return super()._describe(records)
    site.root['trees'] = [IOBTree() for _ in range(5)]      # each has the size of a lost blob
    site.commit()
    assert site.ctl('pack', '-y').returncode == 0
    snapshot = Snapshot(site.cluster.client().internals, False)
    for finds_lost_blobs, expected in (False, 0), (True, 5):
        with closing(Counting(snapshot, lambda *_: None, finds_lost_blobs)) as graph:
            graph.build({})
            assert graph.is_from_index and graph.loaded == expected


def test_a_snapshot_notices_a_truncation(site: Site) -> None:
    tid = site.commit()
    site.fill()
    snapshot = Snapshot(site.cluster.client().internals, False)
    assert site.ctl('truncate', '-y', tid).returncode == 0
    with pytest.raises(NEOStorageError, match='back in time'):
        snapshot.check()


@pytest.mark.release
def test_a_scan_survives_the_loss_of_a_storage_and_the_primary(site: Site) -> None:
    pages = site.root['pages'] = [Page() for _ in range(15_000)]
    site.commit()
    site.lose(pages[-1])
    victims = [site.cluster.master, site.cluster.storages[0]]

    def disturb(step: str, done: int) -> None:
        if victims:
            site.cluster.restart(victims.pop())
    snapshot = Snapshot(site.cluster.client().internals, False)
    with closing(Graph(snapshot, disturb)) as graph:
        graph.build({})
        assert (graph.objects, graph.dangling()) == (15_000, [(0, u64(pages[-1]._p_oid))])
    snapshot.check()
    assert not victims


@pytest.mark.release
def test_on_mariadb() -> None:
    with Cluster(admin=True, mysql=[1]) as cluster, closing(Site(cluster)) as site:
        lost = site.lose(site.fill())
        assert site.ask('inspect', lost, '--path')['path'] == PATH
        assert site.ask('inspect', '--dangling', status=1)['missing_count'] == 1
        assert [row['user'] for row in site.ask('log', '--oid', lost)['transactions']] == ['gc', '']


def test_an_empty_database() -> None:
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        assert cluster.ctl('log') == ('No transaction matches.', 0)
        assert cluster.ctl('inspect', '--dangling')[1] == 0
        assert 'no revision of it' in cluster.ctl('inspect', '0', '--path')[0]
