"""ZODB's suites over TLS.  Only `make test-posix` collects this file."""
import os
from pathlib import Path

import pytest

from neo.runtime.system.greenlets import epoll

from ..daemons import Cluster
from ..zodb import test_suites as suites
from .test_platforms import certificates


def test_the_interpreter_is_stripped() -> None:
    assert epoll is None
    assert not os.path.exists('/proc/self')


class WithTLS:
    @pytest.fixture(autouse=True)
    def issue_certificates(self, tmp_path: Path) -> None:
        self.node_files, self.client_files = certificates(tmp_path)

    def new_cluster(self) -> Cluster:
        cluster = Cluster(self.storages, self.replicas, tls=self.node_files)
        self.clusters.append(cluster)
        cluster.options.update(self.client_files)
        return cluster


class TestBasic(WithTLS, suites.TestBasic):
    pass


class TestThreads(WithTLS, suites.TestThreads):
    pass
