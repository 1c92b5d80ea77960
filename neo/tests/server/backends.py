"""The configuration of a Plone backend on RelStorage, from which a site moves to a server."""
from contextlib import closing

import ZODB
import ZODB.config

from ..migrate.sites import edit

ZOPE_CONF = '''<zodb_db main>
    %import relstorage
    <relstorage>
        read-only $(RELSTORAGE_READ_ONLY)
        keep-history {history}
        blob-dir {directory}/blobs
        shared-blob-dir false
        <sqlite3>
            data-dir {directory}/sqlite
        </sqlite3>
    </relstorage>
    mount-point /
</zodb_db>
'''


def backend_of(store):
    """Fill the store, and return the URI of its backend's file."""
    path = store.directory / 'relstorage.conf'
    path.write_text(ZOPE_CONF.format(directory=store.directory, history=store.has_history))
    with closing(ZODB.DB(ZODB.config.storageFromURL(str(store.config)))) as database:
        edit(database)
        edit(database)
    return 'zconfig:%s' % path
