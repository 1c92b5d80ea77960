"""The certificate revocation list (CRL).  It follows the CA certificate in ca.crt, so that nodes
get it with a file that they read anyway."""
import re
from collections.abc import Iterable
from datetime import datetime, timezone
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding

LIST = re.compile(rb'-----BEGIN X509 CRL-----.*?-----END X509 CRL-----\n?', re.S)


def revoked(path: Path) -> set[int]:
    """Return the serial numbers that this ca.crt revokes."""
    return {entry.serial_number for text in LIST.findall(path.read_bytes())
            for entry in x509.load_pem_x509_crl(text)}


def signed_list(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey,
                serials: Iterable[int], now: datetime) -> bytes:
    """Return a CRL to append to the CA certificate, valid for as long as that certificate."""
    numbers = sorted(serials)
    builder = x509.CertificateRevocationListBuilder(
        issuer_name=certificate.subject, last_update=certificate.not_valid_before_utc,
        next_update=certificate.not_valid_after_utc)
    builder = builder.add_extension(x509.CRLNumber(int(now.timestamp())), False).add_extension(
        x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), False)
    for number in numbers:
        builder = builder.add_revoked_certificate(x509.RevokedCertificateBuilder(
            serial_number=number, revocation_date=now.astimezone(timezone.utc)).build())
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
