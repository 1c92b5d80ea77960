"""Garbage collection by the worker of an admin node.  Masters spare garbage for a second."""
import time
from contextlib import closing, suppress

from ZODB.Connection import TransactionMetaData
from ZODB.serialize import referencesf
from ZODB.utils import u64, z64

from ....cluster.ids import time_of
from ....local.process import poll
from ....runtime.ask import NoAnswer
from ..life import OPERATIONS, Life, operation
from ..model import Violation
from ..sites import DEADLINE, Site
from .history import attend_to_standbys, outlive, pack_site, recent, record_worker


def _await(site: Site, what: str, **expected: range) -> dict[str, int]:
    """Wait until these figures of `collect-every` are within their ranges, and return all."""
    def figures() -> dict[str, int] | None:
        with suppress(NoAnswer):
            found = {it.name.removeprefix('collect_'): it.value for policy
                     in site.cluster.describe().policies for it in policy.figures}
            if all(found.get(name, -1) in values for name, values in expected.items()):
                return found
        return None
    found: dict[str, int] | None = poll(figures, DEADLINE, .05)
    if not found:
        raise Violation('no progress', '%s: %s' % (what, site.must('print', 'summary')))
    return found


def _may_collect(life: Life) -> bool:
    return not life.live.head.mounted


@operation(2, when=_may_collect, then='undo truncate back_up catch_up finish_request')
def collect_automatically(life: Life) -> None:
    """Expire some history, and let `collect-every` remove the garbage from before it."""
    site = life.live
    site.wait()
    table = site.cluster.describe().table
    if not table.collects or table.policies.keep_history is not None:
        return
    version = site.head if life.rnd.random() < .6 else recent(life, site.head, 5)
    life.say('%s up to %s' % (site, version))
    outlive(life, version)
    site.packed = max(site.packed, version, key=lambda it: it.tid)
    with closing(site.packer()) as storage:
        storage.pack(time_of(version.tid) + 1e-5, referencesf, gc=False)
    site.must('set', 'keep-history', '9999d', '-y')     # longer than any jump of a clock
    attend_to_standbys(life)                            # in a drill, that has created a hold
    site.must('set', 'collect-every', '1s')
    first = _await(site, 'no worker starts', running=range(1, 2))
    if life.rnd.random() < .3:
        time.sleep(life.rnd.random() * 2)               # a fault at any point of the runs
        life.say('its admin node is killed')
        assert site.cluster.admin
        site.cluster.admin.kill()
        site.start()
    # The figures may still be those of an earlier step.
    while (found := _await(site, 'garbage stays', spared_objects=range(1), running=range(1))
           ).get('last_timestamp_seconds') == first.get('last_timestamp_seconds'):
        _await(site, 'no worker starts', running=range(1, 2))
    life.say('the last run has removed %d objects' % found['removed_objects'])
    site.must('set', 'collect-every', '1d')
    _await(site, 'the worker does not end', running=range(1))
    site.must('set', 'keep-history', 'all')
    site.must('set', 'collect-every', 'never')
    record_worker(life, site)


@operation(1, when=lambda life: _may_collect(life) and not life.continuous, then='back_up migrate')
def store_unreadable_garbage(life: Life) -> None:
    """A record that is no pickle, and that nothing refers to, must not stop a collection."""
    site, metadata = life.live, TransactionMetaData()
    site.wait()
    if not site.cluster.describe().table.collects:
        return
    with closing(site.client()) as storage:
        storage.tpc_begin(metadata)
        storage.store(storage.new_oid(), z64, b'no pickle', '', metadata)
        storage.tpc_vote(metadata)
        site.head = life.model.add(site.head, u64(storage.tpc_finish(metadata)), 'garbage', {})
    pack_site(life, site, site.head)
    if site.head.what != 'pack':
        raise Violation('garbage stays', 'the pack has deleted nothing')
    if OPERATIONS['catch_up'].when(life):
        life.do('catch_up')
