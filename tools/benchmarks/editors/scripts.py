"""Scripts that open the site without a web server.  They run in Plone's environment."""
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from typing import Any

import transaction
import Zope2
from AccessControl.SecurityManagement import newSecurityManager
from Acquisition import aq_base
from plone.app.textfield.value import RichTextValue
from plone.dexterity.utils import createContentInContainer
from plone.indexer.wrapper import IndexableObjectWrapper
from Testing.makerequest import makerequest
from ZODB.POSException import ConflictError
from zope.component.hooks import setSite
from zope.globalrequest import setRequest

from ..content.publisher import HTML, SITE, USER
from ..content.texts import Texts, document
from .content import BATCH, Content, differences, document_item, item

ATTEMPTS = 4        # as many as Zope gives a request


@contextmanager
def opened_site() -> Iterator[Any]:
    app = makerequest(Zope2.app())
    setRequest(app.REQUEST)
    newSecurityManager(None, app.acl_users.getUser(USER).__of__(app.acl_users))
    setSite(app[SITE])
    try:
        yield app[SITE]
    finally:
        transaction.abort()
        app._p_jar.close()


def path_of(content: Any) -> str:
    return '/'.join(content.getPhysicalPath()[2:])


def add_documents(folder: Any, documents: list[dict[str, Any]]) -> Content:
    added = {}
    for fields in documents:
        text = RichTextValue(fields['text']['data'], HTML, 'text/x-html-safe')
        content = createContentInContainer(folder, 'Document', title=fields['title'],
                                           description=fields['description'], text=text)
        added[path_of(content)] = document_item(fields)
    return added


def import_batches(seed: str, count: int) -> list[dict[str, Any]]:
    """Return the seconds of each batch, and its error or what it has added."""
    texts = Texts(seed)
    batches = []
    with opened_site() as site:
        for _ in range(count):
            add = partial(add_documents, site['imports'], [document(texts) for _ in range(BATCH)])
            batch: dict[str, Any] = {'added': {}, 'error': ''}
            began = time.perf_counter()
            try:
                for attempt in transaction.manager.attempts(ATTEMPTS):
                    with attempt:
                        added = add()
                batch['added'] = added
            except ConflictError as error:
                transaction.abort()
                batch['error'] = type(error).__name__
            batch['seconds'] = time.perf_counter() - began
            batches.append(batch)
    return batches


def walk(folder: Any) -> Iterator[Any]:
    for content in folder.contentValues():
        yield content
        if content.portal_type == 'Folder':
            yield from walk(content)


def body_of(content: Any) -> bytes:
    if content.portal_type == 'File':
        return content.file.data
    if getattr(aq_base(content), 'text', None):
        return content.text.raw.encode()
    return b''


def keys_by_path(catalog: Any, index: Any) -> dict[str, set[Any]]:
    """Invert the tree that searches use, which maps each key to the catalog's record ids."""
    keys = defaultdict(set)
    for key, records in index.items():
        for record in records.keys():
            keys[record].add(key)
    paths = catalog._catalog.paths
    return {paths.get(record, str(record)).removeprefix('/%s/' % SITE): found
            for record, found in keys.items() if paths.get(record) != '/' + SITE}


def check_index(name: str, expected: dict[str, Any], found: dict[str, set[Any]]) -> Iterator[str]:
    for path in sorted(expected.keys() | found.keys()):
        wrong = set(expected.get(path, ())) ^ found.get(path, set())
        if wrong:
            yield '%s: index %s has %d missing or extra keys' % (path, name, len(wrong))


def check_catalog(catalog: Any, objects: dict[str, Any], content: Content) -> Iterator[str]:
    """Yield the differences between the catalog and the content."""
    listed = {brain.getPath().removeprefix('/%s/' % SITE): (brain.Title, brain.review_state or '')
              for brain in catalog.unrestrictedSearchResults(path='/' + SITE)
              if brain.getPath() != '/' + SITE}
    yield from differences(
        {path: (found['title'], found['state']) for path, found in content.items()}, listed)

    indexes = catalog._catalog.indexes
    states = {path: [found['state']] for path, found in content.items() if found['state']}
    subjects = {path: found.Subject() for path, found in objects.items()}
    for name, expected in ('review_state', states), ('Subject', subjects):
        yield from check_index(name, expected, keys_by_path(catalog, indexes[name]._index))

    text = catalog._catalog.getIndex('SearchableText')
    lexicon = text.getLexicon()
    words = {path: lexicon.sourceToWordIds(IndexableObjectWrapper(found, catalog).SearchableText)
             for path, found in objects.items()}
    yield from check_index('SearchableText', words, keys_by_path(catalog, text.index._wordinfo))


def inventory() -> dict[str, Any]:
    """Return the site's content, and where the catalog differs from it."""
    with opened_site() as site:
        objects = {path_of(found): found for found in walk(site)}
        content = {}
        for path, found in objects.items():
            state = site.portal_workflow.getInfoFor(found, 'review_state', '')
            content[path] = item(found.Title(), state, body_of(found))
        return {'content': content,
                'catalog': list(check_catalog(site.portal_catalog, objects, content))}
