"""Certificates as other CAs issue them: intermediate CAs, several OUs, short lifetimes, and
revocation lists that expire."""
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from neo.configuration import certificates
from neo.configuration.certificates import extensions, host, new_key, secret
from neo.protocol.types import NodeKind
from neo.runtime.security.tls import Certificates, Session

from .test_tls import together

NOW = datetime.now(timezone.utc)
Days = tuple[float, float]      # valid from and until, counted from now
LONG = -1000, 20000             # beyond 2049, where X.509 has another format for dates


class Issued(NamedTuple):
    certificate: x509.Certificate
    key: Any


def issue(name: str, by: Issued | None, days: Days = LONG, units: tuple[str, ...] = (),
          key: Any = None, purposes: list[x509.ObjectIdentifier] | None = None,
          domain: str | None = None) -> Issued:
    """Issue a node certificate if there are `units`, otherwise a CA certificate."""
    key = key or new_key()
    subject = x509.Name([*[x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, it)
                           for it in units], x509.NameAttribute(NameOID.COMMON_NAME, name)])
    builder = x509.CertificateBuilder(
        by.certificate.subject if by else subject, subject, key.public_key(),
        x509.random_serial_number(), NOW + timedelta(days[0]), NOW + timedelta(days[1]))
    for extension, critical in (extensions('node', [host('localhost')]) if units else
                                [(x509.BasicConstraints(True, None), True)]):
        if purposes and isinstance(extension, x509.ExtendedKeyUsage):
            extension = x509.ExtendedKeyUsage(purposes)
        builder = builder.add_extension(extension, critical)
    if domain:
        builder = builder.add_extension(x509.NameConstraints([x509.DNSName(domain)], None), True)
    return Issued(builder.sign(by.key if by else key, hashes.SHA256()), key)


def node(by: Issued, days: Days = LONG) -> Issued:
    return issue('db1', by, days, ('node',))


def crl(by: Issued, *revoked: Issued, days: Days = LONG) -> x509.CertificateRevocationList:
    builder = x509.CertificateRevocationListBuilder(
        by.certificate.subject, NOW + timedelta(days[0]), NOW + timedelta(days[1]))
    for it in revoked:
        builder = builder.add_revoked_certificate(
            x509.RevokedCertificateBuilder(it.certificate.serial_number, NOW).build())
    return builder.sign(by.key, hashes.SHA256())


@pytest.fixture
def files(tmp_path_factory: pytest.TempPathFactory) -> Any:
    def write(ca: list[Any], *chain: Issued) -> Certificates:
        directory = tmp_path_factory.mktemp('tls')
        for name, items in ('ca.crt', ca), ('db1.crt', chain):
            (directory / name).write_bytes(b''.join([
                (it.certificate if isinstance(it, Issued) else it).public_bytes(Encoding.PEM)
                for it in items]))
        (directory / 'db1.key').write_bytes(secret(chain[0].key)[0])
        return Certificates(*[str(directory / it) for it in ('ca.crt', 'db1.crt', 'db1.key')])
    return write


def connect(client: Certificates, listener: Certificates) -> tuple[Session, Session]:
    sessions = client.session('localhost'), listener.session(None)
    together(*sessions)
    return sessions


def warning(secured: Certificates) -> str:
    return secured.warning('localhost', NodeKind.MASTER) or ''


ROOT = issue('Root', None)


# -- who is accepted ------------------------------------------------------------------------------
@pytest.mark.parametrize('intermediate', [False, True])
def test_both_sides_refuse_a_revoked_certificate(files: Any, intermediate: bool) -> None:
    ca = issue('Cluster', ROOT) if intermediate else ROOT
    stolen = node(ca)
    honest, thief = files([ca, crl(ca, stolen)], node(ca)), files([ca], stolen)
    assert [it.role for it in connect(honest, honest)] == ['node', 'node']
    for refusing in connect(honest, thief)[0], connect(thief, honest)[1]:
        assert refusing.role is None and 'certificate revoked' in str(refusing.fault)


@pytest.mark.parametrize('only', [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH])
def test_a_node_is_warned_of_a_certificate_for_one_side(files: Any, only: Any) -> None:
    one_sided = issue('db1', ROOT, units=('node',), purposes=[only])
    assert 'certificate purpose' in warning(files([ROOT], one_sided))


def test_only_an_organizational_unit_gives_a_role(files: Any) -> None:
    named = files([ROOT], issue('node', ROOT, units=('Sales',)))
    assert [it.role for it in connect(named, named)] == ['', '']


def test_an_intermediate_ca_is_trusted_without_its_siblings(files: Any) -> None:
    ours, theirs = issue('Cluster', ROOT), issue('Printers', ROOT)
    member = files([ours], node(ours))
    assert not warning(member)
    for other in files([ours], node(ours), ours, ROOT), files([ROOT, ours], node(ours)):
        assert [it.role for it in connect(member, other)] == ['node', 'node']
    for chain in [node(theirs), theirs, ROOT], [node(ROOT)]:
        stranger = files([ROOT, ours], *chain)
        for refusing in connect(member, stranger)[0], connect(stranger, member)[1]:
            assert refusing.role is None and 'was refused' in str(refusing.fault)


@pytest.mark.parametrize('limits, fault', [
    ({'domain': 'localhost'}, None), ({'domain': 'example.com'}, 'permitted subtree violation'),
    ({'days': (-365, -1)}, 'certificate has expired')])
def test_a_root_in_the_file_limits_its_intermediate_ca(
        files: Any, limits: dict[str, Any], fault: str | None) -> None:
    root = issue('Root', None, **limits)
    ca = issue('Cluster', root)
    member, other = files([root, ca], node(ca)), files([ca], node(ca))
    for checking in connect(member, other)[0], connect(other, member)[1]:
        assert fault in str(checking.fault) if fault else checking.role == 'node'


@pytest.mark.parametrize('units, role', [
    (('Databases', 'storage'), 'storage'), (('storage', 'Databases'), 'storage'),
    (('IT', 'read-only client', 'node'), 'read-only client'), (('IT', 'Databases'), '')])
def test_the_role_is_the_first_unit_that_names_one(
        files: Any, units: tuple[str, ...], role: str) -> None:
    issued = issue('db1', ROOT, units=units)
    secured = files([ROOT], issued)
    assert [it.role for it in connect(secured, secured)] == [role, role]
    assert certificates.role_of(issued.certificate) == role


# -- warnings -------------------------------------------------------------------------------------
@pytest.mark.long
@pytest.mark.parametrize('days, warns', [
    ((0, 1), False), ((-.7, .3), False), ((-.8, .2), True), ((-61, 29), False), ((-70, 20), True),
    ((-334, 31), False), ((-336, 29), True)])
def test_the_warning_period_depends_on_the_lifetime(files: Any, days: Days, warns: bool) -> None:
    ca = issue('Cluster', ROOT, days)
    for secured, text in [
            (files([ROOT], node(ROOT, days)), 'db1.crt expires on '),
            (files([ca], node(ca)), 'ca.crt: the CA certificate "Cluster" expires on '),
            (files([ROOT, ca], node(ROOT)), 'ca.crt: the CA certificate "Cluster" expires on '),
            (files([ROOT], node(ca), ca), 'db1.crt: the CA certificate "Cluster" expires on '),
            (files([ROOT, crl(ROOT, days=days)], node(ROOT)),
             'ca.crt: the revocation list of "Root" expires on ')]:
        found = warning(secured)
        assert text + (NOW + timedelta(days[1])).strftime('%Y-%m-%d') in found if warns else (
            not found)


def test_what_was_renewed_may_stay_in_the_file(files: Any) -> None:
    old = issue('Cluster', None, (-360, 5))
    new = issue('Cluster', None, key=old.key)
    assert not warning(files([new, old, crl(old, days=(-7, 1)), crl(new)], node(old)))


def test_the_expired_file_is_named(files: Any) -> None:
    ca = issue('Cluster', None, (-365, -1))
    assert 'ca.crt: the CA certificate "Cluster" expired on ' in warning(files([ca], node(ca)))
    assert 'ca.crt: the revocation list of "Root" expired on ' in warning(
        files([ROOT, crl(ROOT, days=(-8, -1))], node(ROOT)))


def test_the_ca_of_neoctl_causes_one_warning(tmp_path: Path) -> None:
    """Its revocation list expires with it, and is renewed with it."""
    certificates.init(tmp_path, 3650, False, NOW - timedelta(3640))
    certificates.issue(tmp_path, 'db1', 'node', [], 365, False, NOW)
    found = warning(Certificates(*[str(tmp_path / it) for it in ('ca.crt', 'db1.crt', 'db1.key')]))
    assert 'the CA certificate' in found and '; ' not in found


def test_the_warning_follows_a_step_of_the_clock(files: Any,
                                                 monkeypatch: pytest.MonkeyPatch) -> None:
    secured = files([ROOT], node(ROOT, (-300, 100)))
    assert not warning(secured)
    later = time.time() + 99 * 86400
    monkeypatch.setattr(time, 'time', lambda: later)
    assert 'renew it' in warning(secured)
