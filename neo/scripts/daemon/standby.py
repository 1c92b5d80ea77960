"""Runs a standby's replication inside an admin node (docs/second-site.md)."""
import os
import time
from argparse import Namespace
from collections.abc import Callable
from threading import Thread

from ...configuration import container_volume
from ...configuration.options import UsageError
from ...protocol.wording import several_settings
from ...runtime.security import validity
from ...runtime.security.protection import ProtectionError, protection, unused_by_callers

FILES = 'ca', 'cert', 'key', 'secret_file'


def check(options: Namespace) -> None:
    given = [key for key in options.given if key.startswith('upstream-')]
    if given and not (options.upstream_cluster and options.upstream_masters):
        raise UsageError('a standby needs both '
                         + several_settings('upstream-cluster', 'upstream-masters'))
    try:
        protection(**_files(options, 'upstream_'))
    except ProtectionError as error:
        raise UsageError('upstream: %s' % error) from None
    directory = options.rescue_dir
    if directory is not None and not (os.path.isdir(directory) and os.access(directory, os.W_OK)):
        raise UsageError('--rescue-dir: %s is not a writable directory' % directory)
    if given:                           # it may get the only copy of some transactions
        container_volume.check(directory or '.')


def warnings(options: Namespace) -> list[str]:
    """Return expiry warnings for `upstream-ca` and `upstream-cert` (admin nodes only)."""
    if getattr(options, 'upstream_ca', None) is None:
        return []
    return ['upstream: ' + text for text in validity.warnings(
        options.upstream_ca, options.upstream_cert, time.time())]


def _files(options: Namespace, prefix: str = '') -> dict[str, str]:
    return {key: getattr(options, prefix + key) for key in FILES}


def files_for_clients(options: Namespace) -> dict[str, str]:
    """Return the credentials with which this node's own clients connect to its cluster."""
    unused = unused_by_callers(options.tls)
    return {key: file for key, file in _files(options).items() if key not in unused}


def begin(options: Namespace, log: Callable[[int, str], None]) -> None:
    """Start replicating in a daemon thread: replication can be interrupted at any point."""
    if options.upstream_cluster is not None:
        from ...standby.threads import Cluster, ThreadHost     # other nodes do not need ZODB
        host = ThreadHost(
            Cluster(options.cluster, options.masters, files_for_clients(options)),
            Cluster(options.upstream_cluster, options.upstream_masters,
                    _files(options, 'upstream_')),
            options.name, os.path.abspath(options.rescue_dir or '.'), log)
        Thread(target=host.run, name='follower', daemon=True).start()
