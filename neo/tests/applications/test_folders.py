"""docs/troubleshooting.md: a folder of Plone works again after it has lost a bucket."""
import re
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import pytest
import transaction
from OFS.Application import Application
from OFS.Folder import Folder
from OFS.SimpleItem import SimpleItem
from plone.folder.default import DefaultOrdering
from plone.folder.interfaces import IOrderable, IOrdering
from plone.folder.ordered import OrderedBTreeFolderBase
from plone.folder.partial import PartialOrdering
from plone.folder.unordered import UnorderedOrdering
from Products.BTreeFolder2.BTreeFolder2 import BTreeFolder2
from Products.ZCatalog.ZCatalog import ZCatalog
from ZODB.utils import load_current, u64
from zope.annotation.attribute import AttributeAnnotations
from zope.component import provideAdapter
from zope.interface import implementer
from zope.testing.cleanup import cleanUp

from neo.client.repairs import RepairError, rebuild_btree, rebuild_folder

from ..daemons import Cluster
from ..inspection.site import Page, Site
from ..inspection.trees import buckets_of, overwrite
from ..pages import files

NAMES = ['item%03d' % number for number in reversed(range(200))]


@implementer(IOrderable)
class Item(SimpleItem):

    def __init__(self, name: str) -> None:
        self.id = name


class News(OrderedBTreeFolderBase, Folder):
    pass


@pytest.fixture
def site() -> Iterator[Site]:
    provideAdapter(AttributeAnnotations)
    provideAdapter(DefaultOrdering, provides=IOrdering)
    provideAdapter(PartialOrdering, provides=IOrdering, name='partial')
    provideAdapter(UnorderedOrdering, provides=IOrdering, name='unordered')
    with Cluster(admin=True) as cluster, closing(Site(cluster)) as made:
        yield made
    cleanUp()


def make_folder(site: Site, ordering: str = '') -> Any:
    app = site.root['Application'] = Application()
    app._setOb('Plone', Folder('Plone'))
    app._objects += {'id': 'Plone', 'meta_type': 'Folder'},
    app.Plone._setOb('portal_catalog', ZCatalog('portal_catalog'))
    app.Plone._setOb('news', News('news'))
    folder = app.Plone.news
    folder.setOrdering(ordering)
    folder.portal_catalog.catalog_object(folder)
    for name in NAMES:
        folder._setOb(name, Item(name))
        folder.portal_catalog.catalog_object(folder[name])
        folder.portal_catalog.catalog_object(folder[name], '/Plone/news/%s/image' % name)
    site.commit()
    return folder


def follow_the_advice(site: Site, past: int | None) -> None:
    notes = site.ask('inspect', '--dangling', status=1)['notes']
    oid, = re.findall(r'"Rebuild a folder" instead, with `oid = (\w+)`', ' '.join(notes))
    exec(files('troubleshooting.md')['rebuild a folder'],
         {'connection': site.connection, 'oid': int(oid, 16), 'past': past})
    assert site.ask('inspect', '--dangling')['notes'] == []
    site.connection.sync()


def check(folder: Any, names: list[str]) -> None:
    assert list(folder.objectIds()) == names and len(folder) == len(names)
    assert [item.getId() for item in folder.objectValues()] == names
    assert list(folder._mt_index[Item.meta_type]) == sorted(names)
    cataloged = [path.split('/')[3] for path in folder.portal_catalog._catalog.uids
                 if path != '/Plone/news']
    assert cataloged == sorted(names * 2)
    folder.manage_delObjects(list(names))
    transaction.commit()
    assert not list(folder.objectIds())


@pytest.mark.parametrize('ordering', ['', *[pytest.param(name, marks=pytest.mark.release)
                                            for name in ('partial', 'unordered')]])
def test_lost_items_are_forgotten(site: Site, ordering: str) -> None:
    folder = make_folder(site, ordering)
    bucket = buckets_of(folder._tree)[3]
    kept = [name for name in folder.objectIds() if name not in bucket]
    site.lose(bucket)
    follow_the_advice(site, None)
    check(folder, kept)


def test_the_past_returns_only_the_items_that_the_folder_still_names(site: Site) -> None:
    folder = make_folder(site)
    past = u64(site.db.lastTransaction()) + 1
    bucket = buckets_of(folder._tree)[3]
    deleted = bucket.keys()[2]
    folder._delOb(deleted)
    folder._setOb(deleted + '-new', Item(deleted + '-new'))
    for path in deleted, deleted + '/image':
        folder.portal_catalog.uncatalog_object('/Plone/news/' + path)
    site.commit()
    positions = folder.getOrdering()._pos()
    for tree in positions, folder._mt_index[Item.meta_type]:
        site.lose(buckets_of(tree)[1])
    site.lose(bucket)
    follow_the_advice(site, past)
    kept = [name for name in NAMES if name != deleted]
    assert list(map(folder.getObjectPosition, kept)) == list(range(len(kept)))
    check(folder, kept)


@pytest.mark.release
def test_a_damaged_index_of_types_keeps_no_item_from_returning(site: Site) -> None:
    folder = make_folder(site, 'unordered')
    past = u64(site.db.lastTransaction()) + 1
    for tree in folder._tree, folder._mt_index[Item.meta_type]:
        site.lose(buckets_of(tree)[0])
    folder._count.set(0)
    site.commit()
    follow_the_advice(site, past)
    check(folder, sorted(NAMES))


@pytest.mark.release
def test_a_partial_order_names_what_the_index_of_types_has_lost(site: Site) -> None:
    folder = make_folder(site, 'partial')
    last = site.db.lastTransaction()
    rebuild_folder(site.connection, folder._p_oid)
    assert site.db.lastTransaction() == last
    kept = [name for name in NAMES if name not in buckets_of(folder._tree)[0]]
    for tree in folder._tree, folder._mt_index[Item.meta_type]:
        site.lose(buckets_of(tree)[0])
    follow_the_advice(site, None)
    check(folder, kept)


@pytest.mark.release
def test_a_plain_folder_without_a_catalog(site: Site) -> None:
    folder = site.root['folder'] = BTreeFolder2('folder')
    for name in NAMES:
        folder._setOb(name, Item(name))
    folder._setOb('a folder', Folder('a folder'))
    folder._setOb('without a type', Page())
    site.commit()
    bucket = buckets_of(folder._tree)[0]
    lost = list(bucket)
    site.lose(bucket)
    assert rebuild_folder(site.connection, folder._p_oid).lost == lost
    site.connection.sync()
    assert list(folder._mt_index) == [Item.meta_type] and 'without a type' in folder


@pytest.mark.release
def test_a_folder_of_which_only_the_tree_was_rebuilt(site: Site) -> None:
    folder = make_folder(site)
    bucket = buckets_of(folder._tree)[3]
    lost = list(bucket)
    site.lose(bucket)
    rebuild_btree(site.connection, folder._tree._p_oid)
    site.connection.sync()
    with pytest.raises(AttributeError):
        list(folder.objectValues())
    with pytest.raises(RepairError, match='not a folder'):
        rebuild_folder(site.connection, folder._tree._p_oid)
    assert rebuild_folder(site.connection, folder._p_oid).lost == lost
    last = site.db.lastTransaction()
    assert rebuild_folder(site.connection, folder._p_oid).lost == []
    assert site.db.lastTransaction() == last
    site.connection.sync()
    check(folder, [name for name in NAMES if name not in lost])


@pytest.mark.release
@pytest.mark.parametrize('earlier', ['', 'partial'])
def test_an_order_that_is_no_longer_used_names_no_item(site: Site, earlier: str) -> None:
    folder = make_folder(site, earlier)
    folder.setOrdering('unordered')
    past = int(site.commit(), 16) + 1
    bucket = buckets_of(folder._tree)[3]
    deleted = bucket.keys()[2]
    folder._delOb(deleted)
    site.commit()
    site.lose(bucket)
    result = rebuild_folder(site.connection, folder._p_oid, past)
    site.connection.sync()
    assert deleted not in folder and result.lost == []


@pytest.mark.release
def test_items_return_after_the_index_of_types_was_rebuilt_alone(site: Site) -> None:
    folder = make_folder(site, 'unordered')
    past = u64(site.db.lastTransaction()) + 1
    index = folder._mt_index[Item.meta_type]
    for tree in folder._tree, index:
        site.lose(buckets_of(tree)[0])
    rebuild_btree(site.connection, index._p_oid)
    follow_the_advice(site, past)
    check(folder, sorted(NAMES))


@pytest.mark.release
def test_a_deleted_item_that_an_outdated_bucket_has_is_named(site: Site) -> None:
    folder = make_folder(site)
    bucket = buckets_of(folder._tree)[3]
    old, _ = load_current(site.db.storage, bucket._p_oid)
    deleted = bucket.keys()[2]
    folder._delOb(deleted)
    site.commit()
    overwrite(site.db.storage, {bucket._p_oid: old})
    result = rebuild_folder(site.connection, folder._p_oid)
    assert deleted in str(result) and result.unexpected == [deleted]
    site.connection.sync()
    assert folder.objectIds()[-1] == deleted and len(folder) == len(NAMES)
