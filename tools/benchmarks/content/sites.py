"""Generates Plone sites, each a directory with Data.fs and blobs.  Runs in Plone's environment."""
import json
import shutil
from pathlib import Path
from typing import Any

import transaction
import Zope2
from AccessControl.SecurityManagement import newSecurityManager, noSecurityManager
from OFS.Application import AppInitializer, Application
from Testing.makerequest import makerequest
from ZODB.FileStorage import FileStorage
from zope.component.hooks import setSite
from zope.globalrequest import clearRequest, setRequest

from ..editors import content
from .publisher import SITE, USER, rest, serving
from .texts import Texts, document

DOCUMENTS = 100
PROFILES = ('plone.app.contenttypes:default', 'plonetheme.barceloneta:default',
            'plone.restapi:default')


class DatabaseInitializer(AppInitializer):

    def install_products(self) -> None:
        """Zope has installed them at its start, and refuses their security declarations now."""


def open_site(directory: Path) -> Any:
    return FileStorage(str(directory / 'Data.fs'), blob_dir=str(directory / 'blobs'))


def add_plone(db: Any) -> None:
    from Products.CMFPlone.factory import addPloneSite      # only once Zope is configured
    with db.transaction() as connection:
        connection.root()['Application'] = Application()
    app = Zope2.app()
    DatabaseInitializer(app).initialize()
    app = makerequest(app)
    setRequest(app.REQUEST)
    users = app.acl_users
    users.userFolderAddUser(USER, USER, ['Manager'], [])
    newSecurityManager(None, users.getUser(USER).__of__(users))
    addPloneSite(app, SITE, extension_ids=PROFILES)
    transaction.commit()
    app._p_jar.close()
    noSecurityManager()
    setSite(None)
    clearRequest()


def make_site(directory: Path) -> None:
    """Create a packed site with the documents `docs/d0` and so on, and an empty folder `files`."""
    texts = Texts('site')
    directory.mkdir()
    with serving(open_site(directory)) as db:
        add_plone(db)
        for name in 'docs', 'files':
            rest('POST', '', {'@type': 'Folder', 'id': name, 'title': name})
        for number in range(DOCUMENTS):
            rest('POST', 'docs', {'@type': 'Document', 'id': 'd%d' % number, **document(texts)})
        db.storage.pack_keep_old = False
        db.pack()


def make_editors_site(directory: Path, site: Path) -> None:
    """Copy a site and add what the editors need.  `content.json` lists its content."""
    from ..editors.scripts import inventory                 # only once Zope is configured
    texts = Texts('editors')

    def add_folder(path: str, documents: int = 0) -> None:
        parent, _, name = path.rpartition('/')
        rest('POST', parent, {'@type': 'Folder', 'id': name, 'title': name})
        for _ in range(documents):
            rest('POST', path, {'@type': 'Document', **document(texts)})

    shutil.copytree(site, directory)
    with serving(open_site(directory)) as db:
        for path in 'docs', *content.PUBLIC_PAGES:
            rest('POST', path + '/@workflow/publish')
        add_folder('imports')
        add_folder(content.RENAMED_FOLDER, content.RENAMED_ITEMS)
        for home in map(content.home_of, range(content.EDITORS)):
            add_folder(home)
            for name in content.OWN_FOLDERS:
                add_folder('%s/%s' % (home, name), 1)
        db.storage.pack_keep_old = False
        db.pack()
        (directory / 'content.json').write_text(json.dumps(inventory()['content']))
