"""Rebuilds a large folder of Zope or Plone, with all that names its items besides their BTree.

Zope's packages are imported where they are used, because other applications do not have them.
"""
from contextlib import suppress
from typing import Any, NamedTuple

from BTrees.OIBTree import OIBTree
from ZODB.Connection import Connection
from ZODB.POSException import POSKeyError

from .past import Past, open_past
from .transactions import RepairError, check_committed, commit, find, number_of
from .trees import inconsistency, rebuild

# The annotations of plone.folder's default ordering, and the attribute of its partial one.
ORDER = 'plone.folder.ordered.order'
POSITIONS = 'plone.folder.ordered.pos'
PARTIAL_ORDER = '_objectordering'


class RebuiltFolder(NamedTuple):
    items: int                      # in the folder now
    recovered: int                  # of those, from the past
    lost: list[str]                 # the ids that the folder no longer names
    unexpected: list[str]           # those that it did not name, so they may have been deleted


def rebuild_folder(connection: Connection, oid: int | bytes,
                   past: Past | None = None) -> RebuiltFolder:
    """Rebuild the BTrees of a BTreeFolder2, such as any folder of Plone, as `rebuild_btree` does.

    Then make its count, its index of types, its order and Plone's catalog agree with the items
    that are left.  Raise RepairError, or ConflictError if the folder is too busy.
    """
    number = number_of(oid)

    def change(fresh: Connection) -> RebuiltFolder:
        folder = find(fresh, number)
        if not hasattr(folder, '_mt_index'):
            raise RepairError('object %#x is not a folder that keeps its items in a BTree' % number)
        result = _rebuild(folder, earlier)
        if problem := _inconsistency(folder):
            raise RepairError('folder %#x is left unchanged, because its rebuild failed the check:'
                              ' %s' % (number, problem))
        return result

    with open_past(connection, past) as earlier:
        result = commit(connection, 'rebuild folder %#x' % number, change)
    check_committed(connection, 'folder', number, _inconsistency)
    return result


def _rebuild(folder: Any, past: Connection | None) -> RebuiltFolder:
    # Their lost entries follow from the items, so they need no past.
    index_gaps = rebuild(folder._mt_index, None, is_root=True).gaps
    for ids in folder._mt_index.values():
        index_gaps += rebuild(ids, None, is_root=True).gaps
    # The class has a __getattr__ that would look into the damaged tree.
    # On Python 3.14, a __dict__ that outlives its persistent object crashes the process.
    attributes = dict(vars(folder))
    annotations = attributes.get('__annotations__', {})
    if POSITIONS in annotations:
        rebuild(annotations[POSITIONS], None, is_root=True)
    # A folder that changes its ordering leaves the earlier order behind, and that goes stale.
    ordering = attributes.get('_ordering', getattr(type(folder), '_ordering', ''))
    is_ordered = ORDER in annotations and ordering not in ('partial', 'unordered')
    named = set(annotations[ORDER] if is_ordered else ())
    if ordering == 'partial':
        named.update(attributes.get(PARTIAL_ORDER, ()))
    for ids in folder._mt_index.values():
        named.update(ids)

    tree = folder._tree
    if is_ordered or not index_gaps and len(named) >= folder._count():
        # What the folder no longer names was deleted on purpose, and must not return.
        rebuilt = rebuild(tree, past, is_root=True, is_wanted=named.__contains__)
    else:
        rebuilt = rebuild(tree, past, is_root=True)
    if folder._count() != rebuilt.entries:
        # Length adds up concurrent changes, but each of those conflicts with the survey.
        folder._count.set(rebuilt.entries)
    _correct_types(folder)
    if ORDER in annotations:
        _correct_order(annotations, tree)
    if PARTIAL_ORDER in attributes:
        kept = [name for name in attributes[PARTIAL_ORDER] if name in tree]
        if kept != attributes[PARTIAL_ORDER]:
            setattr(folder, PARTIAL_ORDER, kept)
    lost = sorted(name for name in named if name not in tree)
    _uncatalog(folder, lost)
    unexpected = [name for name in tree if name not in named]
    return RebuiltFolder(rebuilt.entries, rebuilt.recovered, lost, unexpected)


def _correct_types(folder: Any) -> None:
    tree = folder._tree
    index = folder._mt_index
    indexed = set()
    for meta_type, ids in list(index.items()):
        for name in list(ids):
            if name not in tree:
                del ids[name]
        indexed.update(ids)
        if not ids:
            del index[meta_type]
    for name, item in tree.items():
        if name not in indexed and getattr(item, 'meta_type', None) is not None:
            index.setdefault(item.meta_type, OIBTree())[name] = 1


def _correct_order(annotations: Any, tree: Any) -> None:
    order = annotations[ORDER]
    kept = [name for name in order if name in tree]
    names = list(dict.fromkeys([*kept, *tree]))
    if list(order) != names:
        order[:] = names
    wanted = {name: position for position, name in enumerate(names)}
    if dict(annotations.get(POSITIONS, {})) != wanted:
        annotations[POSITIONS] = OIBTree(wanted)


def _uncatalog(folder: Any, lost: list[str]) -> None:
    """Remove the lost items and their contents from Plone's catalog, which lists folders."""
    if not lost:
        return
    wrapped = _in_context(folder)
    catalog = getattr(wrapped, 'portal_catalog', None)
    if catalog is None:
        return
    for name in lost:
        path = '/'.join([*wrapped.getPhysicalPath(), name])
        # '0' is the character after '/'.
        paths = list(catalog._catalog.uids.keys(path + '/', path + '0', excludemax=True))
        if path in catalog._catalog.uids:
            paths.append(path)
        for cataloged in paths:
            catalog.uncatalog_object(cataloged)


def _in_context(folder: Any) -> Any:
    """Return the folder as a traversal reaches it, or None if no catalog near the root has it.  A
    folder does not know its parent, so look for the paths that end with its id."""
    from Acquisition import aq_base
    application = folder._p_jar.root().get('Application')
    containers = [] if application is None else [application]
    for container in containers:        # the list grows
        if aq_base(container) is folder:
            return container
        if getattr(aq_base(container), 'portal_catalog', None) is None:
            # Sites can be in plain folders, such as mount points.
            containers += container.objectValues(['Folder', 'Folder (Ordered)', 'Plone Site'])
            continue
        for path in container.portal_catalog._catalog.uids.keys():
            if path.rpartition('/')[2] == folder.getId():
                with suppress(POSKeyError):     # another damaged folder
                    found = application.unrestrictedTraverse(path, None)
                    if aq_base(found) is folder:
                        return found
    return None


def _inconsistency(folder: Any) -> str | None:
    """Check the folder through its own methods."""
    if problem := inconsistency(folder._tree):
        return problem
    names = sorted(folder._tree)
    if folder.objectCount() != len(names):
        return 'it counts %d items, and has %d' % (folder.objectCount(), len(names))
    if sorted(folder.objectIds()) != names:
        return 'it lists other items than it has'
    # With a type, `objectIds` fails in any folder that is not ordered.
    if any(name not in folder for ids in folder._mt_index.values() for name in ids):
        return 'its index of types names lost items'
    return None
