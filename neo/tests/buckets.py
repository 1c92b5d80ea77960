"""Buckets for tests: one S3 server for each process that runs tests, started on first use."""
import atexit
import os
from functools import cache

import pytest

from ..protocol.packets import SetBlobStore
from ..protocol.types import Bucket
from .daemons import Cluster
from .servers.seaweedfs import SeaweedFS, program


@cache
def server() -> SeaweedFS:
    """Call this from the main thread first.  A test that stops a server needs one of its own."""
    if program() is None:
        pytest.skip('no S3 server: install micromamba, then run tools/install-seaweedfs')
    seaweedfs = SeaweedFS()
    atexit.register(seaweedfs.close)
    return seaweedfs.__enter__()


def new_prefix() -> Bucket:
    """Return an empty prefix."""
    id = os.urandom(8)
    return Bucket(id, 'neo', 'site-' + id.hex(), server().endpoint)


def use_bucket(cluster: Cluster, bucket: Bucket | None = None, above: int = 0) -> Bucket:
    """Send the cluster's new blobs of more than `above` bytes to this prefix, or to a new one.
    A cluster without an admin node gets one."""
    bucket = bucket or new_prefix()
    if cluster.admin is None:
        cluster.admin_port = cluster.here.port()
        cluster.admin = cluster.daemon('neoadmin', 'admin', '--bind', cluster.admin_port)
        cluster.start([cluster.admin])
    cluster.wait_running()
    cluster.ask(SetBlobStore(bucket, above, False))
    return bucket
