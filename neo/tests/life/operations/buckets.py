"""Blobs in buckets: the setting, moves in both directions, deletion, and the check."""
from contextlib import closing, suppress
from typing import Any

from ZODB.utils import p64, u64

from ....cluster.monitoring.summary import policies
from ....cluster.table.blob_settings import url_of
from ....local.process import poll
from ....runtime.ask import NoAnswer
from ...buckets import new_prefix
from ...servers.seaweedfs import program
from ..life import Life, operation
from ..model import Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .history import pack_site

PREFIXES = 3                    # in one life
ROUNDS = 6                      # that one step waits for, at most


def _settings(site: Site) -> Any:
    site.wait()
    return site.cluster.describe().table.policies.blobs


def _has_prefix(life: Life) -> bool:
    return bool(life.prefixes)


@operation(3, when=lambda life: program(), then='move_blobs move_blobs blob blob back_up catch_up')
def set_blob_store(life: Life) -> None:
    """Choose the cluster, a new prefix, or one that either site or a lost cluster has used."""
    site = life.live
    if _settings(site).current and life.rnd.random() < .4:
        life.say(site.must('set', 'blob-store', 'cluster'))
        return
    if not life.prefixes or len(life.prefixes) < PREFIXES and life.rnd.random() < .3:
        life.prefixes.append(new_prefix())
    bucket = life.rnd.choice(life.prefixes)
    life.say(site.must('set', 'blob-store', url_of(bucket), '--endpoint', bucket.endpoint,
                       '--above', life.rnd.choice(['0', '0', '1KB']), '--take-over'))


@operation(4, when=_has_prefix, then='undo undo pack finish_request set_blob_store check_buckets')
def move_blobs(life: Life) -> None:
    site = life.live
    site.wait()
    said, status = site.ctl('blobs', 'move')
    life.say(said)
    if status and not life.damaged:
        raise Violation('refused', said)
    with closing(site.client(read_only=True)) as storage:
        for found in storage.iterator(p64(site.head.tid + 1)):
            site.head = life.model.add(site.head, u64(found.tid), 'move', {})


@operation(2, when=_has_prefix)
def check_buckets(life: Life) -> None:
    """No revision of either site may lack its object, reachable or not."""
    for site in life.sites:
        site.wait()
        said, status = site.ctl('blobs', 'check', '--contents')
        if status:
            raise Violation('object lost', '%s: %s' % (site, said))


def _rounds(site: Site) -> set[Any]:
    with suppress(NoAnswer):
        table = site.cluster.describe().table
        return {*table.policies.blobs.rounds} if table else set()
    return set()


@operation(4, when=_has_prefix, then='check_buckets undo blob restore switch switchover truncate')
def delete_objects(life: Life) -> None:
    """Let rounds of deletion run.  Often they go on during the next operations."""
    site = life.live
    for _ in range(2):
        life.serve(Request.upload)
    if 'pack' in life.names and life.rnd.random() < .7:
        pack_site(life, site, site.head)
    site.wait()
    site.must('set', 'blob-grace', '1s')
    said, status = site.ctl('blobs', 'resume')
    if status and 'no blobs in a bucket' not in said:       # a round may have forgotten it
        raise Violation('refused', said)
    before, seen = _rounds(site), set()

    def has_finished() -> bool:
        seen.update(_rounds(site) - before)
        found = policies(site.cluster.describe())['blob-grace']
        is_idle = len(seen) > 1 and found['figures'].get('bucket_condemned_objects') == 0
        return (len(seen) >= ROUNDS or is_idle or not _settings(site).buckets
                or 'owned by cluster' in (found['status'] or ''))
    if not poll(has_finished, DEADLINE, .1):
        raise Violation('no progress', site.ctl('print', 'blobs')[0])
    life.say(policies(site.cluster.describe())['blob-grace']['status'] or '')
    if life.rnd.random() < .5:
        site.must('set', 'blob-grace', '7d')
    life.one_of(['check_buckets'])
