"""`neoctl inspect --dangling` agrees with BTrees about which chains of buckets are broken."""
from collections.abc import Iterator
from contextlib import closing
from random import Random

import pytest
import ZODB
from BTrees.OOBTree import OOBTree, OOBucket
from transaction import TransactionManager
from ZODB.utils import load_current

from ..daemons import Cluster
from ..pages import fields_are_documented
from .site import Page, Site, oid_of
from .trees import KINDS, Shallow, buckets_of, children_of, edit, overwrite, parts_of


@pytest.fixture
def site() -> Iterator[Site]:
    with Cluster(admin=True) as cluster, closing(Site(cluster)) as made:
        yield made


def test_a_bucket_from_before_its_split(site: Site) -> None:
    tree = site.root['tree'] = OOBTree({key: Page() for key in range(0, 1000, 10)})
    # These only look like parts of a tree.
    page, alone = Page(), OOBucket({1: Page()})
    site.root['similar'] = Page(a=page, b=page), Page(a=alone, b=alone), Page(a=tree, b=page)
    site.commit()
    assert site.ask('inspect', '--dangling')['broken_btrees'] == []
    bucket = buckets_of(tree)[2]
    old, _ = load_current(site.db.storage, bucket._p_oid)
    tree.update({key: 0 for key in range(bucket.minKey(), bucket.maxKey())})
    site.commit()
    overwrite(site.db.storage, {bucket._p_oid: old})
    for _ in 'without the index', 'with it':
        found = site.ask('inspect', '--dangling', status=1)
        assert found['broken_btrees'] == [{'oid': oid_of(tree), 'class': 'BTrees.OOBTree.OOBTree',
                                           'part': oid_of(bucket), 'path': 'tree'}]
        assert site.ctl('pack', '-y').returncode == 0
    assert 'not read again' in found['notes'][-1]
    fields_are_documented('inspect', found)
    printed = site.ctl('inspect', '--dangling').stdout
    assert '1 BTree with a broken chain' in printed and 'Rebuild a BTree' in printed
    assert '`oid = %#x`' % int(oid_of(tree), 16) in printed


def test_a_missing_part_is_no_break_and_hides_none(site: Site) -> None:
    for name in 'whole', 'broken':
        tree = site.root[name] = Shallow({key: key for key in range(300)})
        site.commit()
        site.lose(children_of(tree)[0])
        site.lose(buckets_of(tree)[-5])
    bucket = buckets_of(tree)[-9]
    bucket.__setstate__(((),))
    bucket._p_changed = True
    site.commit()
    row, = site.ask('inspect', '--dangling', status=1)['broken_btrees']
    assert (row['path'], row['part']) == ('broken', oid_of(bucket))


@pytest.mark.release
def test_random_outdated_parts_of_all_families(site: Site) -> None:
    rnd = Random(0)
    outdated = {}
    for number, kind in enumerate(KINDS * 2):
        tree = site.root[number] = kind()
        site.commit()
        edit(tree, rnd, 25)
        old = {part._p_oid: load_current(site.db.storage, part._p_oid)[0]
               for part in parts_of(tree)}
        edit(tree, rnd, 10)
        oid = rnd.choice([part._p_oid for part in parts_of(tree) if part._p_oid in old])
        outdated[oid] = old[oid]
    assert site.ask('inspect', '--dangling')['broken_btrees'] == []
    overwrite(site.db.storage, outdated)
    broken = set()
    with closing(ZODB.DB(site.cluster.client())) as db:
        for tree in db.open(TransactionManager()).root().values():
            try:
                tree._check()
            except AssertionError:
                broken.add(oid_of(tree))
    found = site.ask('inspect', '--dangling', status=1)
    assert {row['oid'] for row in found['broken_btrees']} == broken and len(broken) > 10
