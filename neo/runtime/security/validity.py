"""When the certificates and revocation lists in a PEM file expire, and what they revoke.

The `ssl` module does not give the dates of revocation lists, and nodes run without `cryptography`,
so the few fields are read from the DER here.  They never admit a peer: OpenSSL decides whom
to trust.
"""
import re
from base64 import b64decode
from calendar import timegm
from collections.abc import Iterator
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import NamedTuple

from ...cluster.monitoring import certificate_expiry
from ...protocol.limits import MAX_NODES
from ...protocol.types import Trust

PEM = re.compile(rb'-----BEGIN ((?:TRUSTED |X509 )?CERTIFICATE|X509 CRL)-----(.*?)-----END ', re.S)
INTEGER, UTC_TIME, GENERALIZED_TIME, VERSION = 0x02, 0x17, 0x18, 0xa0      # DER tags
SEQUENCE = 0x30
COMMON_NAME, UNIT = b'\x55\x04\x03', b'\x55\x04\x0b'    # OIDs 2.5.4.3 and 2.5.4.11


class Validity(NamedTuple):
    name: bytes                 # DER: the subject of a certificate, the issuer of a revocation list
    key: bytes | None           # DER: the public key of a certificate; None for a revocation list
    start: int
    end: int
    issuer: bytes = b''         # DER, of a certificate
    id: bytes = b''             # of a certificate: a digest of its issuer and serial number
    revoked: tuple[bytes, ...] = ()     # of a list: the ids of its certificates

    def is_due(self, now: float) -> bool:
        return certificate_expiry.is_due(self.start, self.end, now)

    def date(self) -> str:
        return certificate_expiry.expiry_date(self.start, self.end)


def warnings(ca: str, cert: str, now: float) -> list[str]:
    """Return a message for everything in these files that has expired or soon will."""
    chain = read(cert)
    issuers = [(ca, issuer) for issuer in read(ca)] + [(cert, issuer) for issuer in chain[1:]]
    # A renewed certificate or list supersedes the previous one, which may still be in the file.
    latest = {(issuer.name, issuer.key): (file, issuer)
              for file, issuer in sorted(issuers, key=lambda pair: pair[1].end)}.values()
    ca_ends = {(issuer.name, issuer.end) for _, issuer in latest if issuer.key is not None}
    found = []
    for file, issuer in latest:
        if not issuer.is_due(now):
            continue
        when = '"%s" %s on %s' % (
            _common_name(issuer.name), 'expires' if issuer.end > now else 'expired', issuer.date())
        if issuer.key is not None:
            found.append('%s: the CA certificate %s: renew it, or remove it if it is unused' % (
                file, when))
        elif (issuer.name, issuer.end) not in ca_ends:      # otherwise it is renewed with its CA
            found.append('%s: the revocation list of %s: replace it with a new one' % (file, when))
    return found + ['%s expires on %s: renew it' % (cert, leaf.date())
                    for leaf in chain[:1] if leaf.is_due(now)]


def trust(authorities: list[Validity], chain: list[Validity], is_valid: bool) -> Trust:
    """Summarize the contents of a node's `ca` and `cert`."""
    leaf = chain[0]
    # OpenSSL also finds an issuer whose name is encoded differently.
    names = [_digest(leaf.issuer), *[_digest(item.name) for item in authorities if item.key]]
    revoked = [id for item in authorities for id in item.revoked]
    return Trust(leaf.id, tuple(_digest(item.issuer) for item in chain), is_valid,
                 tuple(names[:MAX_NODES]), tuple(revoked[-MAX_NODES:]))


def certificate_id(der: bytes) -> bytes | None:
    with suppress(ValueError, IndexError):
        return next(_of_certificate(_signed_fields(der))).id
    return None


def _digest(data: bytes) -> bytes:
    return sha256(data).digest()[:16]


def _signed_fields(der: bytes) -> list[tuple[int, bytes]]:
    return _elements(_elements(_elements(der)[0][1])[0][1])


def units(cert: str) -> list[str]:
    """Return the organizational units of the first certificate in this file."""
    return [unit for leaf in read(cert)[:1] for unit in _attributes(leaf.name, UNIT)]


def read(path: str) -> list[Validity]:
    """Skip whatever cannot be read: loading the file into OpenSSL reports that."""
    found: list[Validity] = []
    with suppress(OSError):
        for label, text in PEM.findall(Path(path).read_bytes()):
            with suppress(ValueError, IndexError):
                fields = _signed_fields(b64decode(text))
                found += _of_list(fields) if label == b'X509 CRL' else _of_certificate(fields)
    return found


def _of_certificate(fields: list[tuple[int, bytes]]) -> Iterator[Validity]:
    """See TBSCertificate in RFC 5280."""
    serial, _algorithm, issuer, dates, subject, key, *_ = fields[fields[0][0] == VERSION:]
    start, end = _elements(dates[1])
    yield Validity(subject[1], key[1], _seconds(*start), _seconds(*end), issuer[1],
                   _digest(issuer[1] + serial[1]))


def _of_list(fields: list[tuple[int, bytes]]) -> Iterator[Validity]:
    """See TBSCertList in RFC 5280.  A list without nextUpdate never expires."""
    _algorithm, issuer, start, *rest = fields[fields[0][0] == INTEGER:]
    end = certificate_expiry.LAST_DATE
    if rest and rest[0][0] in (UTC_TIME, GENERALIZED_TIME):
        end = _seconds(*rest[0])
    revoked = []
    for _, entry in _elements(dict(rest).get(SEQUENCE, b'')):
        _, serial = _elements(entry)[0]
        revoked.append(_digest(issuer[1] + serial))
    yield Validity(issuer[1], None, _seconds(*start), end, revoked=tuple(revoked))


def _common_name(name: bytes) -> str:
    return next(_attributes(name, COMMON_NAME), 'unnamed')


def _attributes(name: bytes, wanted: bytes) -> Iterator[str]:
    with suppress(ValueError, IndexError):
        for _, part in _elements(name):
            for _, attribute in _elements(part):
                (_, oid), (_, value) = _elements(attribute)
                if oid == wanted:
                    yield value.decode(errors='replace')


def _seconds(tag: int, text: bytes) -> int:
    if tag == UTC_TIME:
        text = (b'20' if text < b'50' else b'19') + text
    return timegm((int(text[:4]), *[int(text[i:i + 2]) for i in range(4, 14, 2)]))


def _elements(der: bytes) -> list[tuple[int, bytes]]:
    """Split DER into `(tag, content)`."""
    found, position = [], 0
    while position < len(der):
        tag, length, start = der[position], der[position + 1], position + 2
        if length & 0x80:               # the number of bytes that hold the length
            start += length & 0x7f
            length = int.from_bytes(der[position + 2:start])
        position = start + length
        found.append((tag, der[start:position]))
    return found
