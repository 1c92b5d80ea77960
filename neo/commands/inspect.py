"""`neoctl inspect`: what an object is, what refers to it, and which references are broken."""
from collections.abc import Iterator
from contextlib import closing, contextmanager
from heapq import nsmallest
from itertools import islice
from operator import itemgetter
from typing import TYPE_CHECKING

from ..cli import zodb_ids
from ..cli.tables import (CLASS, DESCRIPTION, OID, TIME, USER, Column, Data, id_text, paragraphs,
                          short_oid, size, table, text_column)
from ..cluster.formatting import count
from ..cluster.ids import time_of, utc
from ..cluster.monitoring.health import COPY, MIGRATION, is_restoring
from ..cluster.monitoring.summary import Nothing
from ..cluster.table.blob_settings import bucket_of, url_of
from ..protocol.packets import DescribeCluster
from .base.arguments import argument, flag, up_to
from .base.command import Misused, Output, Query, Result

if TYPE_CHECKING:
    from ..cli.progress import Line
    from ..inspection.graph import Graph
    from ..inspection.paths import Paths
    from ..inspection.snapshot import Object, Snapshot

LINES = 20                      # of each table about one object
EXAMPLES = 10                   # oids in a note
INCOMPLETE = 'The data is incomplete: a restore, a migration or a first copy has not finished.'
INDEXED = ('Records that have not changed since the last pack were not read again, so corrupt ones'
           ' among them were not noticed.')
UNREADABLE = ('%s cannot be read, such as %s. They are corrupt or encrypted, and what they refer to'
              ' is not known.')
PART_OF_TREE = ('Do not replace a missing part of a BTree: an empty one hides other entries. See'
                ' "Rebuild a BTree" in docs/troubleshooting.md.')
BROKEN_CHAIN = ('A BTree with a broken chain of buckets lists other keys than a lookup finds. See'
                ' "Rebuild a BTree" in docs/troubleshooting.md.')
TREES = 'For that repair, set %s.'
FOLDER = ('BTree %s holds the items of a folder. Follow "Rebuild a folder" instead, with'
          ' `oid = %#x`.')
MISSING = 'See "Replace a missing object" in docs/troubleshooting.md.'
ADD_PATH = 'To see what refers to it, and how to repair that, add --path.'
LOST_BLOBS = ('A blob without a file raises NoBlobFile. See "Replace a lost file" in'
              ' docs/troubleshooting.md.')


class Inspect(Query):
    name = 'inspect'
    help = 'show an object with its revisions and references, or find references to missing objects'
    details = """It reads one snapshot, and does not need your application's code. `--path` and
        `--dangling` scan all objects at background priority, and need as much space in `TMPDIR` as
        a pack. They follow neither weak references nor those to other databases."""

    oid: int | None = argument(nargs='?', type=zodb_ids.oid, metavar='OID',
                               help='as a message of ZODB shows it, such as 0x2a')
    path: bool = flag(
        '--path', help='also show a path to it from the root, and the objects that refer to it. The'
        ' object may be missing')
    dangling: bool = flag(
        '--dangling', help='list the references from reachable objects to missing ones, the'
        ' BTrees with a broken chain of buckets, and the blobs without a file. Exit with 1 if there'
        ' are any, or if some objects cannot be checked')
    limit: int | None = argument(
        '--limit', type=up_to(10 ** 9), metavar='N',
        help='lines in each table (default: %d; with --dangling, all)' % LINES)

    def prepare(self) -> None:
        if self.dangling == (self.oid is not None) or self.dangling and self.path:
            raise Misused('give either an OID, with or without --path, or --dangling')

    def run(self) -> Output:
        with self.cluster.snapshot(holds_history=False) as (snapshot, line):
            found: Data = {'last_tid': id_text(snapshot.tid), 'notes': []}
            if _is_incomplete(self.cluster.describe()):
                found['notes'].append(INCOMPLETE)
            if self.oid is None:
                with _graph(snapshot, line, finds_lost_blobs=True) as (graph, paths):
                    _add_dangling(found, snapshot, graph, paths, self.limit, line)
            else:
                _add_object(found, snapshot, self.oid, self.limit or LINES)
                if self.path:
                    with _graph(snapshot, line) as (graph, paths):
                        _add_paths(found, graph, paths, self.oid, self.limit or LINES)
                elif not found['exists']:
                    found['notes'].append(ADD_PATH)
            snapshot.check()
        if self.dangling:
            return Result(found, _dangling_lines(found), int(_has_faults(found)))
        return Result(found, _object_lines(found))


# -- the answers ----------------------------------------------------------------------------------
def _is_incomplete(description: DescribeCluster.Answer) -> bool:
    return is_restoring(description) or any(
        problem.job in (COPY, MIGRATION) for problem in description.jobs)


def _has_faults(found: Data) -> bool:
    return bool(found['dangling_count'] or found['broken_btree_count']
                or found['lost_blob_count'] or found['unreadable'])


def _add_object(found: Data, snapshot: 'Snapshot', oid: int, limit: int) -> None:
    from ..inspection.pickles import Contents, first
    from ..inspection.transactions import Log
    current, log = snapshot.load(oid), Log(snapshot)
    contents, problem = Contents('', [], None), ''
    if current:
        contents, problem = snapshot.contents(current, first(limit))
    links = contents.links
    revisions = list(islice(snapshot.revisions(oid, snapshot.tid), limit + 1))
    found.update(oid=id_text(oid), exists=current is not None, bytes=current and current.bytes,
                 id=contents.own_name, problem=problem or None,
                 blob=current and _blob(snapshot, current),
                 revisions=[], more_revisions=len(revisions) > limit, references=[],
                 reference_count=None if problem else len(links) + contents.omitted)
    found['class'] = current and current.class_name or None
    found['lost_blob'] = current is not None and current.is_lost_blob
    if found['lost_blob']:
        found['notes'].append(LOST_BLOBS)
    for tid, stored in revisions[:limit]:
        transaction = log.transaction(tid)
        # Only a blob is larger than its record, and only an old revision has a deleted one's class.
        is_needed = stored and (found['blob'] or current is None)
        revision = snapshot.load_as_of(oid, tid) if is_needed else None
        found['class'] = found['class'] or revision and revision.class_name or None
        found['revisions'].append({
            'tid': id_text(tid), 'time': utc(time_of(tid)), 'deleted': not stored,
            'bytes': revision.bytes if revision else stored,
            'user': transaction and transaction.user,
            'description': transaction and transaction.description})
    for link in links[:limit]:
        is_local = not link.database
        target = snapshot.load(link.oid) if is_local else None
        found['references'].append({
            'oid': id_text(link.oid), 'class': target and target.class_name or link.class_name
            or None, 'name': None if link.steps is None else '/'.join(link.steps),
            'weak': link.kind == 'weak', 'database': link.database or None,
            'exists': target is not None if is_local else None,
            'lost_blob': target is not None and target.is_lost_blob})
    if any(row['name'] == '' and not row['exists'] for row in found['references']):
        found['notes'].append(PART_OF_TREE)


def _blob(snapshot: 'Snapshot', current: 'Object') -> Data | None:
    if current.blob is None:
        return None
    reference = current.blob.reference
    settings = snapshot.cluster.table().policies.blobs
    bucket = reference and bucket_of(settings, reference.bucket)
    return {'bytes': current.blob.size,
            'store': 'cluster' if reference is None else url_of(bucket) if bucket else 'a bucket'}


@contextmanager
def _graph(snapshot: 'Snapshot', line: 'Line',
           finds_lost_blobs: bool = False) -> Iterator[tuple['Graph', 'Paths']]:
    from ..inspection.graph import Graph
    from ..inspection.paths import Paths, registries
    total, _ = snapshot.cluster.measure()

    def watch(step: str, done: int) -> None:
        if line.is_due():
            line.show('%s: %d%%, %d objects' % (step, min(99, 100 * done / max(total, 1)), done))
    try:
        with closing(Graph(snapshot, watch, finds_lost_blobs)) as graph:
            graph.build(registries(snapshot))
            if graph.objects and not graph.reachable:
                raise Nothing('the root object is missing, so no object is reachable')
            yield graph, Paths(snapshot, graph)
    except OSError as error:
        raise Nothing('cannot write a temporary file: %s. Set TMPDIR to a directory with enough'
                      ' space' % error.strerror) from error


def _add_paths(found: Data, graph: 'Graph', paths: 'Paths', oid: int, limit: int) -> None:
    from ..inspection.paths import text_of
    shown = nsmallest(limit, graph.referrers(oid), lambda referrer: not graph.is_reached(referrer))
    graph.trace([oid, *shown])
    hops = paths.to(oid) if graph.is_reached(oid) else paths.to_missing(oid)
    found.update(
        path=text_of(hops) if hops else None,
        hops=[{'oid': id_text(hop.oid), 'class': hop.class_name or None,
               'name': '/'.join(hop.steps)} for hop in hops],
        referrer_count=sum(1 for _ in graph.referrers(oid)),
        referrers=[{'oid': id_text(referrer), 'class': paths.class_of(referrer) or None,
                    'name': '/'.join(paths.hop(referrer, oid).steps),
                    'path': text_of(paths.to(referrer)) if graph.is_reached(referrer) else None}
                   for referrer in shown])
    found['btree'] = None
    if hops and not found['exists']:
        found['btree'] = _tree(paths, hops[-2].oid, oid)
        _add_repairs(found, paths, [found['btree']], [])
    if found['class'] is None and shown:
        found['class'] = paths.hop(shown[0], oid).class_name or None
    _add_unreadable(found, graph.unreadable(only_reachable=False))


def _tree(paths: 'Paths', referrer: int, oid: int) -> str | None:
    root = paths.tree_of(referrer, oid)
    return None if root is None else id_text(root)


def _add_repairs(found: Data, paths: 'Paths', trees: list[str | None], broken: list[str]) -> None:
    """Point to the manual.  `trees` has the BTree of each missing object, if it is part of one.
    `broken` has those with a broken chain."""
    if any(trees):
        found['notes'].append(PART_OF_TREE)
    if broken:
        found['notes'].append(BROKEN_CHAIN)
    roots = [tree for tree in dict.fromkeys([*trees, *broken]) if tree]
    if roots:
        settings = ['`oid = %s`' % short_oid(root) for root in roots]
        found['notes'].append(TREES % ', then '.join(settings))
    for root in roots:
        folder = paths.folder_of(int(root, 16))
        if folder is not None:
            found['notes'].append(FOLDER % (short_oid(root), folder))
    if None in trees:
        found['notes'].append(MISSING)


def _add_dangling(found: Data, snapshot: 'Snapshot', graph: 'Graph', paths: 'Paths',
                  limit: int | None, line: 'Line') -> None:
    from ..inspection.paths import text_of
    dangling = graph.dangling()
    shown = dangling[:limit]
    lost_blobs = graph.lost_blobs()
    graph.trace([referrer for referrer, _ in shown] + lost_blobs[:limit])
    found.update(objects=graph.objects, reachable=graph.reachable, dangling_count=len(dangling),
                 missing_count=len({oid for _, oid in dangling}), dangling=[])
    for done, (referrer, oid) in enumerate(shown):
        if line.is_due():
            line.show('naming paths: %d of %d' % (done, len(shown)))
        hops, last = paths.to(referrer), paths.hop(referrer, oid)
        found['dangling'].append({
            'oid': id_text(oid), 'class': last.class_name or None, 'path': text_of([*hops, last]),
            'btree': _tree(paths, referrer, oid),
            'referrer': {'oid': id_text(referrer), 'class': hops[-1].class_name or None,
                         'path': text_of(hops)}})
    found['dangling'].sort(key=itemgetter('oid'))
    _add_broken_btrees(found, snapshot, graph, paths, limit)
    _add_repairs(found, paths, [row['btree'] for row in found['dangling']],
                 [row['oid'] for row in found['broken_btrees']])
    found['lost_blob_count'] = len(lost_blobs)
    _add_lost_blobs(found, paths, lost_blobs[:limit], line)
    _add_unreadable(found, graph.unreadable(only_reachable=True))
    if graph.is_from_index:
        found['notes'].append(INDEXED)


def _add_broken_btrees(found: Data, snapshot: 'Snapshot', graph: 'Graph', paths: 'Paths',
                       limit: int | None) -> None:
    from ..inspection.chains import broken_chains
    from ..inspection.paths import text_of
    breaks = broken_chains(snapshot, graph, paths)
    found['broken_btree_count'] = len(breaks)
    found['broken_btrees'] = [
        {'oid': id_text(root), 'class': paths.class_of(root) or None, 'part': id_text(part),
         'path': text_of(paths.to(root))} for root, part in breaks[:limit]]


def _add_lost_blobs(found: Data, paths: 'Paths', oids: list[int], line: 'Line') -> None:
    from ..inspection.paths import text_of
    found['lost_blobs'] = []
    for done, oid in enumerate(oids):
        if line.is_due():
            line.show('naming blobs: %d of %d' % (done, len(oids)))
        found['lost_blobs'].append({'oid': id_text(oid), 'path': text_of(paths.to(oid))})
    if oids:
        found['notes'].append(LOST_BLOBS)


def _add_unreadable(found: Data, oids: list[int]) -> None:
    found['unreadable'] = [id_text(oid) for oid in oids]
    if oids:
        examples = ', '.join(['%#x' % oid for oid in oids[:EXAMPLES]])
        found['notes'].append(UNREADABLE % (count(len(oids), 'object'), examples))


# -- the text -------------------------------------------------------------------------------------
def _name(row: Data) -> str:
    return '(unknown)' if row['name'] is None else row['name'] or '(part of the BTree)'


NAME: Column = '<name', _name


def _object_lines(found: Data) -> list[str]:
    parts = [['%-8s %s' % fact for fact in _facts(found)]]
    if found.get('hops', [])[1:]:
        parts.append(table('Objects on that path', found['hops'][1:], [OID, CLASS, NAME]))
    if 'referrers' in found:
        title = _title('Referrers', found['referrers'], found['referrer_count'])
        path: Column = "<referrer's path", lambda row: row['path'] or '(unreachable)'
        parts.append(table(title, found['referrers'], [OID, CLASS, NAME, path]))
    if found['revisions']:
        title = 'Revisions'
        if found['more_revisions']:
            title += ' (the latest %d)' % len(found['revisions'])
        parts.append(table(title, found['revisions'], [
            TIME, ('<tid', lambda row: row['tid']),
            ('bytes', lambda row: 'deleted' if row['deleted'] else size(row['bytes'])),
            text_column('user', USER), text_column('description', DESCRIPTION)]))
    if found['exists'] and not found['problem']:
        title = _title('References', found['references'], found['reference_count'])
        parts.append(table(title, found['references'], [OID, CLASS, ('<name', _reference_name)]))
    return paragraphs([*parts, found['notes']])


def _facts(found: Data) -> Iterator[tuple[str, str]]:
    yield 'oid', short_oid(found['oid'])
    yield 'class', found['class'] or '(unknown)'
    if found['id']:
        yield 'id', found['id']
    if found['exists']:
        yield 'bytes', size(found['bytes'])
    elif found['revisions']:
        deletion = found['revisions'][0]
        yield 'missing', 'it was deleted at %(time)s, by transaction %(tid)s' % deletion
    else:
        yield 'missing', 'the database has no revision of it'
    if found['blob']:
        store = found['blob']['store']
        yield 'blob', '%s, in %s' % (size(found['blob']['bytes']),
                                     'the cluster' if store == 'cluster' else store)
    elif found['lost_blob']:
        yield 'blob', 'its file is LOST'
    if found['problem']:
        yield 'problem', '%s, so its references cannot be known' % found['problem']
    if 'path' in found:
        none = 'none was found' if found['unreadable'] else 'none: the root does not lead to it'
        yield 'path', found['path'] or none
    if found.get('btree'):
        yield 'BTree', short_oid(found['btree'])


def _reference_name(row: Data) -> str:
    remarks = ['weak'] if row['weak'] else []
    if row['database']:
        remarks.append('in the database ' + row['database'])
    elif not row['exists']:
        remarks.append('MISSING')
    elif row['lost_blob']:
        remarks.append('its file is LOST')
    return _name(row) + (' (%s)' % ', '.join(remarks) if remarks else '')


def _title(title: str, rows: list[Data], total: int) -> str:
    return title if len(rows) == total else '%s (%d of %d)' % (title, len(rows), total)


def _dangling_lines(found: Data) -> list[str]:
    rows, total = found['dangling'], found['dangling_count']
    verdict = 'No references to missing objects'
    if total:
        verdict = '%s to %s' % (count(total, 'reference'),
                                count(found['missing_count'], 'missing object'))
    verdict += ' among %s, of %d in all' % (count(found['reachable'], 'reachable object'),
                                            found['objects'])
    path: Column = '<path', lambda row: row['path']
    columns: list[Column] = [
        ('<missing', OID[1]), CLASS,
        ('<referrer', lambda row: short_oid(row['referrer']['oid'])), path]
    if any(row['btree'] for row in rows):
        columns.insert(-1, ('<BTree', lambda row: short_oid(row['btree']) if row['btree'] else '-'))
    parts = []
    if rows:
        parts.append(table(_title('Dangling references', rows, total), rows, columns))
    verdicts = [verdict]
    if trees := found['broken_btrees']:
        title = _title('BTrees with a broken chain', trees, found['broken_btree_count'])
        part: Column = '<broken at', lambda row: short_oid(row['part'])
        parts.append(table(title, trees, [OID, CLASS, part, path]))
        verdicts.append('%s with a broken chain' % count(found['broken_btree_count'], 'BTree'))
    if blobs := found['lost_blobs']:
        title = _title('Blobs without a file', blobs, found['lost_blob_count'])
        parts.append(table(title, blobs, [OID, path]))
        verdicts.append('%s without a file' % count(found['lost_blob_count'], 'reachable blob'))
    return paragraphs([*parts, verdicts + found['notes']])
