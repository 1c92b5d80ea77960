"""Checks and installs the revocations in a bundle's ca.crt (docs/design/reachability.md)."""
import json
import os
import shlex
from hashlib import sha256
from pathlib import Path

from ...cluster.table.partition_table import PartitionTable
from ...configuration.conf_syntax import UsageError
from ...protocol.types import NodeKind
from ...runtime.security import validity
from ...runtime.security.tls import CertificateError, Certificates
from ..bundles.bundle import Bundle
from ..bundles.config_files import ETC, tls_paths
from ..bundles.layout import MASTER, STORAGE
from ..bundles.removal_advice import alternatives_to_removal
from ..changes import read_json, write_file
from . import restarts
from .peers import Peers, greet

INSTALLED = tls_paths(ETC, 'node')


def check(bundle: Bundle, peers: Peers, out: Path) -> None:
    """Refuse to cut off a machine that answers and that the cluster needs, unless it was stolen."""
    layout = bundle.layout
    revoked = validity.revocations(peers.files['ca'])
    if validity.read(peers.files['cert'])[0].id in revoked:
        raise UsageError('the certificate in the bundle is revoked. Unless the machine was stolen,'
                         ' first run `neoctl init --renew --dir %s`' % shlex.quote(str(out)))
    known = validity.revocations(INSTALLED['ca'])
    retired = {id for id, is_stolen in revoked.items() if not is_stolen and id not in known}
    if not retired:
        return
    try:
        installed = Certificates(INSTALLED['ca'], INSTALLED['cert'], INSTALLED['key'])
    except CertificateError:            # then this machine has no connection to lose
        return
    hosts = list(peers.removed)
    # Two machines that both need their new certificate must not wait for each other.
    if validity.read(INSTALLED['cert'])[0].id not in retired:
        hosts += layout.hosts
    for host in hosts:
        if host == bundle.host or not _shows(retired, installed, bundle, host):
            continue
        if host in layout.hosts:
            raise UsageError('%s still uses a certificate that this bundle revokes: first run'
                             ' `neoctl deploy %s --dir %s`' % (host, host, shlex.quote(str(out))))
        _check_unneeded(bundle, peers, host, out)


def _shows(ids: set[bytes], installed: Certificates, bundle: Bundle, host: str) -> bool:
    """Return whether a node of this host answers with one of these certificates."""
    for kind in STORAGE, MASTER:
        session = installed.session(host)
        greet(bundle.layout.address(host, kind), session)
        if session.certificate_id in ids:
            return True
    return False


def _check_unneeded(bundle: Bundle, peers: Peers, host: str, out: Path) -> None:
    found = peers.describe()
    nodes = restarts.nodes_of(found, host) if found else []
    if found is None or not restarts.serves(found):
        advice = 'the cluster cannot confirm that it was dropped. Start the cluster'
    else:
        table = PartitionTable.unpack(found.table)
        needed = [node.id for node in nodes
                  if node.kind == NodeKind.MASTER or table.rows_of(node.id)]
        if not needed:
            return
        advice = 'still holds data or a vote. On this machine, first run %s' % (
            restarts.drop_commands(table, needed))
    has_master = any(node.kind == NodeKind.MASTER for node in nodes)
    others = alternatives_to_removal(host, ' --master' * has_master, out)
    if bundle.layout.backup is None:
        others += '. The bundle has no backup: if %s made it, also give --backup to `init`' % host
    raise UsageError('the bundle revokes %s, which is running, and %s, then repeat this command. %s'
                     % (host, advice, others))


def are_urgent(peers: Peers) -> bool:
    """Return whether ca.crt revokes a removed machine, and can precede the other changes.
    A cluster that has lost a machine may allow no restart for a long time."""
    new, old = peers.files['ca'], INSTALLED['ca']
    has_same_cas = {ca.key for ca in validity.read(new)} == {ca.key for ca in validity.read(old)}
    revokes_more = validity.revocations(new).keys() > validity.revocations(old).keys()
    return bool(peers.removed) and has_same_cas and revokes_more and not os.path.islink(old)


def install(bundle: Bundle, record_path: str) -> None:
    """Write only ca.crt, and record it, so that it does not count as edited."""
    path = INSTALLED['ca']
    record = read_json(record_path)
    record['files'][path].append(sha256(bundle.files[path]).hexdigest())
    write_file(record_path, json.dumps(record, indent=2).encode(), 0o600)
    write_file(path, bundle.files[path], 0o644)
