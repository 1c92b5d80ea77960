"""Operations on the past of a cluster: undo, pack, truncation, and migration."""
import shutil
from contextlib import closing
from itertools import islice
from typing import Any

import transaction
from transaction.interfaces import TransientError
from ZODB.POSException import UndoError
from ZODB.serialize import referencesf

from ....client.commit.undo import id_of
from ....cluster.ids import time_of
from ....cluster.monitoring.summary import policies
from ....local.process import poll
from ...daemons import DEADLINE
from ..life import Life, operation
from ..model import EMPTY, Version, Violation, dangling, reachable
from ..sites import Site


def recent(life: Life, head: Version, count: int) -> Version:
    """Choose one of the last versions, of those that have the folders."""
    return life.rnd.choice(list(islice(head.history(), count))[:len(list(head.history())) - 1])


@operation(4, then='undo pack catch_up')
def undo(life: Life) -> None:
    """Undo a transaction that the cluster offers, most often a deletion."""
    site = life.live
    offered = {entry['id'] for entry in site.db.undoLog(0, 20)}
    if life.rnd.random() < .3:          # from a page that was loaded before a pack
        offered = {id_of(version.tid) for version in site.head.history()}
    candidates = []
    for version in list(site.head.history())[:-2]:
        assert version.parent
        if version.is_concurrent:       # the model does not resolve the conflicts of an undo
            continue
        before = {oid: version.parent.objects.get(oid) for oid in version.written}
        objects = {**site.head.objects, **before}
        # Any storage lets an undo remove an object that a later transaction refers to.
        if id_of(version.tid) in offered and before and not dangling(
                reachable(objects.get, site.head.roots)):
            revived = len(reachable(objects.get, site.head.roots).keys() - site.head.state.keys())
            candidates.append((version, before, 10 if revived else 1))
    if not candidates:
        return
    (version, before, _), = life.rnd.choices(candidates, [it[2] for it in candidates])
    manager = transaction.TransactionManager()
    try:
        site.db.undo(id_of(version.tid), manager.get())
        manager.commit()
    except (UndoError, TransientError) as error:
        manager.abort()
        life.say('%s is not undone: %r' % (version, error))
    else:
        site.head = life.model.add(site.head, site.last_tid(), 'undo of ' + version.what, before)
        life.say('%s commits %s' % (site, site.head))


def outlive(life: Life, packed: Version) -> None:
    """With any storage, a request that began before the time of a pack may miss objects."""
    for request in life.requests:
        request.outlived |= not request.snapshot or request.snapshot.tid <= packed.tid


def pack_site(life: Life, site: Site, version: Version | None = None) -> None:
    version = version or (site.head if life.rnd.random() < .6 else recent(life, site.head, 5))
    life.say('%s up to %s' % (site, version))
    outlive(life, version)
    site.packed = max(site.packed, version, key=lambda it: it.tid)
    with closing(site.packer()) as storage:
        storage.pack(time_of(version.tid) + 1e-5, referencesf)
    life.record_deletions(site)


@operation(4, then='undo truncate back_up migrate lose_record catch_up')
def pack(life: Life) -> None:
    pack_site(life, life.live)


def attend_to_standbys(life: Life) -> None:
    """A collection waits for standbys: connect the present one, and release former ones."""
    site, other = life.sites
    present = other.holder_id() if other.upstream and not other.orphaned else None
    if present:
        other.connect()
    for id, hold in site.holds().items():
        if hold['kind'] == 'standby' and hold['history'] and id != present:
            site.must('release', id)


def worker_has_ended(description: Any) -> bool:
    return not policies(description)['collect-every']['figures'].get('collect_running')


def record_worker(life: Life, site: Site) -> None:
    """Wait for the admin node's worker, whose deletions change nothing that is reachable."""
    if not poll(lambda: worker_has_ended(site.cluster.describe()), 1, .05):
        attend_to_standbys(life)
        site.expect('the worker does not end', worker_has_ended)
    life.record_deletions(site)


@operation(2, then='finish_request finish_request undo catch_up back_up')
def keep_no_history(life: Life) -> None:
    """Let the cluster pack by itself.  That outlives no open request."""
    site = life.live
    before = site.cluster.describe().table.packed
    life.one_of(['commit'])
    site.must('set', 'keep-history', '0')

    def has_settled() -> bool:
        status = policies(site.cluster.describe())['keep-history']['status'] or ''
        return site.cluster.describe().table.packed > before or any(
            text in status for text in ('held back', 'waits for', 'nothing was committed'))
    if not poll(has_settled, DEADLINE, .1):
        raise Violation('no progress', '%s does not pack by itself' % site)
    life.say(policies(site.cluster.describe())['keep-history']['status'])
    site.must('set', 'keep-history', 'all')
    record_worker(life, site)
    site.await_pack()
    packed = site.cluster.describe().table.packed
    site.packed = max([site.packed, *[it for it in site.head.history() if it.tid <= packed]],
                      key=lambda it: it.tid)


@operation(3, then='finish_request finish_request catch_up back_up commit')
def truncate(life: Life) -> None:
    site = life.live
    version = recent(life, site.head, life.rnd.choice([3, 5, 12]))
    said, status = site.ctl('truncate', '-y', '%#x' % version.tid)
    life.say('%s to %s: %s' % (site, version, said))
    if not status:
        site.head = version
    elif 'pack' not in said:
        raise Violation('refused', said)
    site.wait()


def empty(life: Life, site: Site) -> None:
    """Truncate everything while applications run, or replace the cluster by a new one."""
    site.packed = life.other.packed = EMPTY     # a standby is emptied too, now or when it follows
    if life.rnd.random() < .5:
        life.say('%s is emptied' % site)
        site.must('truncate', '-y', '0x0')
        site.head = EMPTY
        site.wait()
    else:
        life.say('%s is replaced' % site)
        for request in [request for request in life.requests if request.site is site]:
            life.requests.remove(request)
            request.close()
        site.replace()
        life.other.orphaned = True


@operation(2, then='delete undo pack export')
def export(life: Life) -> None:
    """Add what is new to a FileStorage; begin a new one if neomigrate refuses that."""
    site, path = life.live, life.directory / 'export' / 'Data.fs'
    arguments = '-s', site.cluster.masters, '-c', site.name, '-d', path, '-b', '%s.blobs' % path
    if not path.exists() or life.command('neomigrate', *arguments)[1]:
        shutil.rmtree(path.parent, ignore_errors=True)
        path.parent.mkdir()
        life.must('neomigrate', *arguments)
    if (found := life.offered_in(path, 'the export')).state != site.head.state:
        raise Violation('wrong state', 'neomigrate has copied %s, not %s' % (found, site.head))


@operation(2, then='undo undo truncate pack finish_request back_up')
def migrate(life: Life) -> None:
    """Move the database into a FileStorage, and back."""
    site, path = life.live, life.directory / life.unique('migrated')
    head, blobs = site.head, ('--blob-dir', '%s.blobs' % path)
    out, back = [['--no-history'] * (life.rnd.random() < .25) for _ in range(2)]
    life.must('neomigrate', '-s', site.cluster.masters, '-c', site.name, '-d', path, *blobs, *out)
    if (found := life.offered_in(path, 'the migrated file')) is not head:
        raise Violation('wrong state', 'neomigrate has copied %s, not %s' % (found, head))
    if not out and not head.mounted and head.written and life.rnd.random() < .3:
        version = recent(life, head, 3)
        life.say('the file is packed up to %s' % version)
        outlive(life, version)
        with closing(life.file_storage(path)) as storage:
            storage.pack(time_of(version.tid) + 1e-5, referencesf)
        head = life.offered_in(path, 'the packed file')
    empty(life, site)
    life.must('neomigrate', '-s', path, '-d', site.cluster.masters, '-c', site.name, *blobs, *back)
    site.head = site.imported = head
    site.oids.update(head.state)
    if head.mounted:                    # a FileStorage cannot hold this setting
        site.must('set', 'pack-gc', 'false')
