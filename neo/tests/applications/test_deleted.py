"""docs/investigate.md: what is pasted at the prompt of Zope brings back what was deleted."""
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import transaction
import ZODB
from OFS.Application import Application
from OFS.Folder import Folder
from Products.BTreeFolder2.BTreeFolder2 import BTreeFolder2
from ZODB.utils import u64

from ...client.repairs import RepairError, recover_item
from ...client.repairs.item_copies import _reachable
from ..counting import calls_of
from ..daemons import Cluster
from ..pages import files


def test_a_folder_comes_back() -> None:
    script = files('investigate.md')['recover a folder']
    with Cluster() as cluster:
        db = ZODB.DB(cluster.client())
        app = db.open().root()['Application'] = Application()
        app._setObject('Plone', Folder('Plone'))
        app['Plone']._setObject('news', Folder('news'))
        app['Plone']['news'].title = 'of today'
        transaction.commit()
        app['Plone']._delObject('news')
        transaction.commit()
        exec(re.sub('0x[0-9a-f]{16}', '0x' + db.lastTransaction().hex(), script), {'app': app})
        assert app['Plone']['news'].title == 'of today'
        db.close()


class Indexed(Folder):
    """Like Plone's items, it is entered into a catalog.  An editor commits one of `edits` first."""

    edits: list[Callable[[Any], None]] = []

    def manage_afterAdd(self, item: Any, container: Any) -> None:
        self.getPhysicalRoot().indexed = self.getPhysicalPath()
        if self.edits:
            with ThreadPoolExecutor(1) as editor:
                editor.submit(self._edit, self._p_jar.db(), self.edits.pop(0)).result()

    @staticmethod
    def _edit(db: ZODB.DB, edit: Callable[[Any], None]) -> None:
        with db.transaction() as connection:
            app = connection.root()['Application']
            app.indexed = ()
            edit(app)


@pytest.mark.parametrize('fate', ['kept', 'deleted', 'replaced'])
def test_a_retry_reserves_its_objects_and_needs_the_parent(fate: str) -> None:
    def remove_parent(app: Any) -> None:
        app._delObject('en')
        if fate == 'replaced':
            app._setObject('en', Folder('en'))

    with Cluster() as cluster:
        db = ZODB.DB(cluster.client())
        app = db.open().root()['Application'] = Application()
        app._setObject('en', Folder('en'))
        parent = app['en']
        parent._setObject('news', Indexed('news'))
        transaction.commit()
        past = u64(db.lastTransaction()) + 1
        parent._delObject('news')
        transaction.commit()
        if fate != 'kept':
            Indexed.edits = [remove_parent]
            with pytest.raises(RepairError, match='the parent has been moved or deleted'):
                recover_item(parent, 'news', past)
            assert app.indexed == ()
        else:
            Indexed.edits = [lambda app: None] * 2
            recover_item(parent, 'news', past)
            assert app.indexed == ('', 'en', 'news')
            assert db.storage.statistics()['reservations']['granted'] >= 1
        db.close()


@pytest.mark.parametrize('kind', [Folder, BTreeFolder2])
def test_a_folder_refers_to_the_live_site_but_has_its_own_items(kind: type) -> None:
    with Cluster() as cluster:
        db = ZODB.DB(cluster.client())
        app = db.open().root()['Application'] = Application()
        for name in 'news', 'archive':
            app._setObject(name, kind(name))
        app['news']._setObject('moved', Folder('moved'))
        app['news']['moved']._setObject('page', Folder('page'))
        app['news'].related = [app, app['archive'].aq_base]
        transaction.commit()
        past = u64(db.lastTransaction()) + 1
        app['archive']._setObject('moved', app['news']['moved'].aq_base)
        app._delObject('news')
        transaction.commit()
        news = recover_item(app, 'news', past)
        assert news.related[0] is app and news.related[1] is app['archive'].aq_base
        assert news['moved']['page'].aq_base is not app['archive']['moved']['page'].aq_base
        db.close()


@pytest.mark.parametrize('target', ['its own page', 'a sibling', 'its parent'])
def test_only_a_reference_to_another_item_needs_a_search_of_the_site(target: str) -> None:
    with Cluster() as cluster:
        db = ZODB.DB(cluster.client())
        app = db.open().root()['Application'] = Application()
        for name in 'news', 'archive':
            app._setObject(name, Folder(name))
        app['news']._setObject('page', Folder('page'))

        def find_target() -> object:
            if target == 'its own page':
                return app['news']['page'].aq_base
            return app['archive'].aq_base if target == 'a sibling' else app

        app['news'].related = [find_target()]
        # Plone gives its pages such parts.
        app['news'].portlets = Folder('++contextportlets++left')
        app['news'].comment = Folder('comment')
        app['news'].comment.__parent__ = app['news'].aq_base
        transaction.commit()
        past = u64(db.lastTransaction()) + 1
        app._delObject('news')
        transaction.commit()
        with calls_of(_reachable) as searches:
            news = recover_item(app, 'news', past)
        assert news.related[0] is find_target()
        assert bool(searches) is (target != 'its own page')
        db.close()
