"""Deletion with real daemons and a real S3 server: the admin node's worker does it by itself."""
import json
from contextlib import closing
from hashlib import sha256

import ZODB
from ZODB.blob import Blob

from ...bucket.names import BLOBS, Reference
from ...bucket.prefix import BucketClient
from ...jobs.bucket_deletion import ownership, pins
from ..advice import advised
from ..buckets import use_bucket
from ..daemons import Cluster, wait_for


def test_unreferenced_objects_go_and_referenced_ones_stay() -> None:
    with Cluster(admin=True) as cluster, closing(BucketClient(use_bucket(cluster))) as bucket:
        def ctl(*words: str) -> str:
            said, status = cluster.ctl(*words)
            assert status == 0, said
            return str(said)

        def status() -> str:
            return str(*[it.problem for it in cluster.describe().policies
                         if it.name == 'blob-grace'])

        def digests() -> set[str]:
            return {it.key[len(BLOBS):][:64] for it in bucket.list(BLOBS)}
        said, _ = cluster.ctl('set', 'blob-grace', '0')
        assert 'is not a duration from 1s' in said
        ownership.claim(bucket, ownership.Owner(bucket.bucket.id, 'test',
                                                cluster.describe().cluster_id))
        with closing(ZODB.DB(cluster.client())) as db:
            for content in b'old', b'new':
                with db.transaction() as connection:
                    connection.root()['file'] = Blob(content)
            bucket.put(Reference(bucket.bucket.id, sha256(b'aborted').digest(), 0).key, b'aborted')
            bucket._request('create_multipart_upload', Reference(b'', bytes(32), 0).key)
            pins.create(bucket, 'backup-1', 'a lost backup')
            db.pack()
            assert 'it was 7 days' in ctl('set', 'blob-grace', '1s')
            wait_for(lambda: 'neoctl retire backup-1' in status(), 'the pin blocks', 90,
                     interval=.1)
            assert len(digests()) == 3 and not [*bucket.unfinished()]
            unknown, invalid = [cluster.ctl('blobs', 'unpin', pin)[0] for pin in ('backup-2', '?')]
            assert 'backup-1' in ctl(*advised(unknown, 'has the pin %s: see `neoctl print blobs`'))
            assert 'backup-1' in ctl(*advised(invalid, 'no such pin: see `neoctl print blobs`'))
            refusal, _ = cluster.ctl(*advised(status(), 'gone for good: neoctl retire %s'))
            ctl('blobs', 'suspend')
            ctl(*advised(refusal, 'gone for good, run `neoctl retire %s --force`'))
            pins.create(bucket, 'backup-2', 'a lost backup')
            assert 'no longer keeps objects for a lost backup' in ctl('blobs', 'unpin', 'backup-2')
            assert 'since `neoctl blobs suspend`' in ctl('blobs', 'resume')
            wait_for(lambda: digests() == {sha256(b'new').hexdigest()}, 'garbage goes', 60,
                     interval=.1)
        with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
            with connection.root()['file'].open() as file:
                assert file.read() == b'new'
        policy = json.loads(ctl('print', 'summary', '--json'))['policies']['blob-grace']
        assert 'owned by this cluster' in policy['status']
        assert 'worker:' not in cluster.admin.log()
