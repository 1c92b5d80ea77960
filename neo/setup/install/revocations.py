"""Checks the revocations in a bundle's ca.crt (docs/design/reachability.md)."""
import os
import shlex
from pathlib import Path

from ...cluster.table.partition_table import PartitionTable
from ...configuration.conf_syntax import UsageError
from ...protocol.types import NodeInfo, NodeKind
from ...runtime.security import validity
from ...runtime.security.tls import CertificateError, Certificates
from ..bundles.bundle import Bundle
from ..bundles.config_files import ETC, tls_paths
from ..bundles.layout import MASTER, STORAGE
from ..bundles.removal_advice import alternatives_to_removal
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
    for host in peers.removed:
        # While the CA is being replaced, it presents a certificate that no list can name.
        presented = _certificate_of(host, installed, bundle)
        if presented and not revoked.get(presented):
            _check_unneeded(bundle, peers, host, out)
    if validity.read(INSTALLED['cert'])[0].id in retired:
        return      # two machines that both need their new certificate must not wait for each other
    for host in layout.hosts:
        if host != bundle.host and _certificate_of(host, installed, bundle) in retired:
            raise UsageError('%s still uses a certificate that this bundle revokes: first run'
                             ' `neoctl deploy %s --dir %s`' % (host, host, shlex.quote(str(out))))


def _certificate_of(host: str, installed: Certificates, bundle: Bundle) -> bytes | None:
    """Return the id of the certificate with which a node of this host answers, if any does."""
    for kind in STORAGE, MASTER:
        session = installed.session(host)
        greet(bundle.layout.address(host, kind), session)
        if session.certificate_id:
            return session.certificate_id
    return None


def _check_unneeded(bundle: Bundle, peers: Peers, host: str, out: Path) -> None:
    found = peers.describe()
    nodes = restarts.nodes_of(found, host) if found else []
    if found is None or not restarts.serves(found):
        advice = 'the cluster cannot confirm that it was dropped. Start the cluster'
    else:
        table = PartitionTable.unpack(found.table)
        needed = _needed(table, nodes)
        if not needed:
            return
        advice = ('still holds data or a vote. On %s, first run %s. On %s, run `neoctl uninstall`'
                  % (bundle.host, restarts.drop_commands(table, needed), host))
    has_master = any(node.kind == NodeKind.MASTER for node in nodes)
    others = alternatives_to_removal(host, ' --master' * has_master, out)
    if bundle.layout.backup is None:
        others += '. The bundle has no backup: if %s made it, also give --backup to `init`' % host
    raise UsageError('the bundle revokes %s, which is running, and %s. Then repeat this command. %s'
                     % (host, advice, others))


def leftovers(peers: Peers, cluster: restarts.Description) -> list[str]:
    """Return a warning for each dead or stolen machine whose nodes have not been dropped."""
    table = PartitionTable.unpack(cluster.table)
    return ['the cluster still has the nodes of %s: see "Remove a machine" in docs/operations.md'
            % host for host in peers.removed if _needed(table, restarts.nodes_of(cluster, host))]


def _needed(table: PartitionTable, nodes: list[NodeInfo]) -> list[str]:
    return [node.id for node in nodes if node.kind == NodeKind.MASTER or table.rows_of(node.id)]


def are_urgent(peers: Peers) -> bool:
    """Return whether ca.crt revokes a removed machine, and can precede the other changes.
    A cluster that has lost a machine may allow no restart for a long time."""
    new, old = peers.files['ca'], INSTALLED['ca']
    has_same_cas = {ca.key for ca in validity.read(new)} == {ca.key for ca in validity.read(old)}
    revokes_more = validity.revocations(new).keys() > validity.revocations(old).keys()
    return bool(peers.removed) and has_same_cas and revokes_more and not os.path.islink(old)
