"""docs/investigate.md: what is pasted at the prompt of Zope brings back what was deleted."""
import re

import transaction
import ZODB
from OFS.Application import Application
from OFS.Folder import Folder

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
