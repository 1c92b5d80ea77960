"""A certificate authority (CA) and its certificates, for `neoctl cert`.

All files are in one directory: ca.crt and ca.key for the CA, NAME.crt and NAME.key for a node or
client.  Certificates that were renewed while still valid are kept in former.pem, so that revoking
their name covers them.  Anyone who has ca.key can issue certificates.  The revocation list (CRL)
follows the certificate in ca.crt, so that nodes get it with a file that they read anyway.
"""
import os
import re
import secrets
from collections.abc import Iterable, Mapping
from datetime import datetime, timedelta, timezone
from ipaddress import ip_address
from math import ceil
from pathlib import Path
from shlex import join
from stat import S_IMODE
from typing import NamedTuple

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import (Encoding, NoEncryption, PrivateFormat,
                                                          load_pem_private_key)
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from ..cluster.nodes.roles import (ADMIN, CLIENT, MASTER, NODE, NODES, READER, STORAGE, role_among,
                                   with_article)
from ..disk import exists, makedirs_as_owner, open_as_owner
from ..saved_files import EncodingError, normalized
from .conf_syntax import UsageError
from .option_values import CERTIFICATES

if not hasattr(x509.Certificate, 'not_valid_after_utc'):
    raise ImportError('cryptography is older than 42')

AUTHORITY = 'authority'
CA = 'ca'
REPLACED = 'former.pem'
HERE = 'localhost', '127.0.0.1', '::1'
NARROWER = {NODE: (MASTER, STORAGE, ADMIN), CLIENT: (READER,)}      # roles with fewer rights
EARLIER = timedelta(hours=1)            # validity is backdated, because clocks differ
MAX_NAME = 64                           # characters of a common name in X.509
# Docker names contain underscores.  A name that ends with a number is a mistyped address.
LABEL = '[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?'
HOST = re.compile(r'(%s\.)*(?![0-9]+$)%s' % (LABEL, LABEL))
PRIVATE, PUBLIC = 0o600, 0o644          # modes of files
LIST = re.compile(rb'-----BEGIN X509 CRL-----.*?-----END X509 CRL-----\n?', re.S)


# -- arguments --------------------------------------------------------------------------------
def checked(name: str) -> str:
    """Return the name if it is valid as both a file name and a common name."""
    if name.lower() == CA:
        raise UsageError('%s is reserved for the CA: choose another name' % name)
    if (not 0 < len(name) <= MAX_NAME or not name.isprintable() or '/' in name
            or name[0] in '.-' or name != name.strip()):
        raise UsageError('%r is not a valid certificate name: use 1 to %d printable characters'
                         ' without /, not beginning with . or -' % (name, MAX_NAME))
    return name


def host(text: str) -> x509.GeneralName:
    try:
        address = ip_address(text)
    except ValueError:
        try:
            name = text.encode('idna').decode().lower()     # as Python's ssl looks for it
        except UnicodeError:
            name = ''
        if len(name) <= 253 and HOST.fullmatch(name):
            return x509.DNSName(name)
    else:
        if address.is_unspecified:
            raise UsageError('%s is not an address to connect to: give the one that other nodes'
                             ' use' % text)
        if '%' not in text:
            return x509.IPAddress(address)
    raise UsageError('%r is not a host name or an IP address' % text)


def in_directory(what: str, directory: Path) -> str:
    """Return the arguments of `neoctl cert` that do `what` in this directory."""
    elsewhere = [] if directory == Path(CERTIFICATES) else ['--dir', str(directory)]
    return join([*what.split(), *elsewhere])


# -- the authority ----------------------------------------------------------------------------
class Authority(NamedTuple):
    certificate: x509.Certificate
    key: ec.EllipticCurvePrivateKey


def init(directory: Path, days: int, renew: bool, now: datetime) -> str:
    """Create the CA, or renew it with the same key, so that its certificates remain valid."""
    certificate, private = files(directory, CA)
    if renew:
        previous = authority(directory)
        key, subject = previous.key, previous.certificate.subject
    else:
        refuse_to_replace(certificate, private)
        makedirs_as_owner(directory)
        key = new_key()
        # Two CAs with the same name would be confused with each other.
        subject = x509.Name([x509.NameAttribute(
            NameOID.COMMON_NAME, 'NEO authority ' + secrets.token_hex(4))])
    made = signed(subject, key, subject, key, now, now + timedelta(days), [
        (x509.BasicConstraints(ca=True, path_length=0), True),
        (usage(key_cert_sign=True, crl_sign=True), True)])
    data = with_list(Authority(made, key), revoked(certificate) if renew else set(), now)
    save({certificate: data} if renew else {private: secret(key), certificate: data}, renew)
    return 'created %s, valid until %s. %s' % (
        certificate, date(made), how_to_distribute(certificate) if renew else
        'All nodes and clients need it. Keep %s secret: it signs certificates' % private)


def with_list(signer: Authority, serials: set[int], now: datetime) -> tuple[bytes, int]:
    """Return the contents of ca.crt.  It always has a revocation list: while one CA replaces
    another, nodes trust both, and OpenSSL requires a list for each."""
    data, mode = pem(signer.certificate)
    return data + signed_list(signer.certificate, signer.key, serials, now), mode


def revoke(directory: Path, name: str, now: datetime) -> str:
    """Revoke all certificates of this name, for nodes and clients that have the new ca.crt."""
    signer, (path, _) = authority(directory, now), files(directory, CA)
    try:
        certificate = read_certificate(files(directory, checked(name))[0])
    except FileNotFoundError as error:
        raise UsageError('there is no %s' % error.filename)
    if not is_signed_by(certificate, signer.certificate):
        raise UsageError('%s was signed by another CA' % name)
    serials = {issued.serial_number
               for issued in (certificate, *replaced_certificates(directory, now))
               if common_name(issued) == common_name(certificate)}
    save({path: with_list(signer, revoked(path) | serials, now)}, True)
    return '%s revoked. %s' % (
        'the certificate of %s is' % name if len(serials) == 1 else
        '%d certificates of %s are' % (len(serials), name),
        how_to_distribute(path))


def how_to_distribute(path: Path) -> str:
    return 'Copy %s to all nodes and clients' % path


def replaced_certificates(directory: Path, now: datetime) -> list[x509.Certificate]:
    """Return the replaced certificates that have not expired."""
    try:
        found = x509.load_pem_x509_certificates(_read_pem(directory / REPLACED))
    except FileNotFoundError:
        return []
    except ValueError:
        raise UsageError('%s is corrupt: remove it, provided that none of the replaced certificates'
                         ' was lost' % (directory / REPLACED))
    return [certificate for certificate in found if certificate.not_valid_after_utc > now]


def authority(directory: Path, now: datetime | None = None) -> Authority:
    """Load the CA of this directory.  It may have expired, unless `now` is given."""
    path, private = files(directory, CA)
    try:
        certificate = read_certificate(path)
    except (FileNotFoundError, NotADirectoryError):
        raise UsageError('there is no CA in %s: run `neoctl cert %s`, or name its directory with'
                         ' --dir' % (directory, in_directory('init', directory)))
    if not is_authority(certificate):
        raise UsageError('%s is not a CA certificate' % path)
    try:
        key = load_pem_private_key(_read_pem(private), None)
    except FileNotFoundError:
        raise UsageError('%s is missing: it is needed to sign certificates' % private)
    except (TypeError, ValueError):
        key = None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise UsageError('%s was not created by `neoctl cert init`' % private)
    if key.public_key() != certificate.public_key():
        raise UsageError('%s does not match the certificate %s' % (private, path))
    if now is not None and certificate.not_valid_after_utc <= now:
        raise UsageError('the CA expired on %s: run `neoctl cert %s`' % (
            date(certificate), in_directory('init --renew', directory)))
    return Authority(certificate, key)


def is_authority(certificate: x509.Certificate) -> bool:
    try:
        certificate.extensions.get_extension_for_class(x509.SubjectKeyIdentifier)
        return certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
    except (x509.ExtensionNotFound, x509.DuplicateExtension, ValueError):
        return False


# -- nodes and clients ------------------------------------------------------------------------
def issue(directory: Path, name: str, role: str, hosts: Iterable[str], days: int, renew: bool,
          now: datetime) -> str:
    """Create a certificate and key for a node or client.  A renewal keeps the hosts unless others
    are given, and never grants more rights than the previous certificate."""
    certificate, private = files(directory, checked(name))
    names = list(dict.fromkeys(map(host, hosts)))
    signer, replaced = authority(directory, now), {}
    if not renew:
        refuse_to_replace(certificate, private)
    elif os.path.lexists(certificate):
        present = read_certificate(certificate)
        if role_of(present) in NARROWER.get(role, ()):
            role = role_of(present)
        elif role_of(present) != role and role not in NARROWER.get(role_of(present), ()):
            raise UsageError('%s is not the certificate of %s: choose another name' % (
                certificate, with_article(role)))
        names = names or hosts_of(present)
        superseded = *replaced_certificates(directory, now), present
        replaced[directory / REPLACED] = b''.join([pem(old)[0] for old in superseded]), PUBLIC
    elif not os.path.lexists(private):
        raise UsageError('there is no %s to renew' % certificate)
    more = ''
    if role in NODES and not names:
        names = list(map(host, HERE))
        more = '. Without --host, only this machine can connect to the node'
    key = new_key()
    subject = x509.Name([x509.NameAttribute(NameOID.ORGANIZATIONAL_UNIT_NAME, role),
                         x509.NameAttribute(NameOID.COMMON_NAME, name)])
    end = min(now + timedelta(days), signer.certificate.not_valid_after_utc)
    made = signed(signer.certificate.subject, signer.key, subject, key, now, end,
                  extensions(role, names))
    save({private: secret(key), certificate: pem(made), **replaced}, renew)
    return 'created %s and %s, valid until %s for %s%s' % (
        certificate, private, date(made),
        ', '.join(map(text_of, names)) or with_article(role), more)


def extensions(role: str, names: list[x509.GeneralName]) -> list[tuple[x509.ExtensionType, bool]]:
    """Return the extensions for a role.  Nodes are both TLS servers and TLS clients."""
    sides = [ExtendedKeyUsageOID.CLIENT_AUTH]
    result: list[tuple[x509.ExtensionType, bool]] = [
        (x509.BasicConstraints(ca=False, path_length=None), True),
        (usage(digital_signature=True), True)]
    if role in NODES:
        sides.insert(0, ExtendedKeyUsageOID.SERVER_AUTH)
        result.append((x509.SubjectAlternativeName(names), False))
    return [*result, (x509.ExtendedKeyUsage(sides), False)]


def role_of(certificate: x509.Certificate) -> str:
    """Return the certificate's role, or '' if `neoctl cert` did not create it."""
    if is_authority(certificate):
        return AUTHORITY
    units = certificate.subject.get_attributes_for_oid(NameOID.ORGANIZATIONAL_UNIT_NAME)
    return role_among(str(unit.value) for unit in units)


def common_name(certificate: x509.Certificate) -> str:
    return str(certificate.subject.get_attributes_for_oid(NameOID.COMMON_NAME)[0].value)


def hosts_of(certificate: x509.Certificate) -> list[x509.GeneralName]:
    try:
        return list(certificate.extensions.get_extension_for_class(
            x509.SubjectAlternativeName).value)
    except (x509.ExtensionNotFound, x509.DuplicateExtension, ValueError):
        return []


def text_of(name: x509.GeneralName) -> str:
    return str(name.value)


# -- listing ----------------------------------------------------------------------------------
class Entry(NamedTuple):
    """A certificate; `days` are left, 0 or less if it has expired."""
    name: str
    kind: str
    until: str | None
    days: int | None
    hosts: list[str]
    trouble: str


def listed(directory: Path, now: datetime) -> list[Entry]:
    try:
        names = [name[:-4] for name in os.listdir(directory) if name.endswith('.crt')]
    except FileNotFoundError:
        names = []
    if not names:
        raise UsageError('there are no certificates in %s: run `neoctl cert %s`' % (
            directory, in_directory('init', directory)))
    try:
        signer, gone = read_certificate(files(directory, CA)[0]), revoked(files(directory, CA)[0])
    except (FileNotFoundError, UsageError):
        signer, gone = None, set()
    return [entry(directory, name, signer, gone, now)
            for name in sorted(names, key=lambda name: (name != CA, name))]


def entry(directory: Path, name: str, signer: x509.Certificate | None, gone: set[int],
          now: datetime) -> Entry:
    path, private = files(directory, name)
    try:
        certificate = read_certificate(path)
    except UsageError:
        return Entry(name, '', None, None, [], 'not a certificate')
    trouble = ['revoked'] if certificate.serial_number in gone else []
    if signer is not None and not is_signed_by(certificate, signer):
        trouble.append('signed by another CA')
    if is_of_another(private, certificate):
        trouble.append('%s belongs to another certificate' % private.name)
    return Entry(name, role_of(certificate), date(certificate),
                 ceil((certificate.not_valid_after_utc - now) / timedelta(days=1)),
                 list(map(text_of, hosts_of(certificate))), ', '.join(trouble))


def is_signed_by(certificate: x509.Certificate, signer: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(signer)
        return True
    except (InvalidSignature, TypeError, ValueError):
        return False


def is_of_another(private: Path, certificate: x509.Certificate) -> bool:
    """Return whether the key belongs to another certificate; False if it is absent or unreadable.
    """
    try:
        key = load_pem_private_key(_read_pem(private), None)
    except (OSError, TypeError, ValueError, UsageError):
        return False
    return key.public_key() != certificate.public_key()


# -- X.509 ------------------------------------------------------------------------------------
def new_key() -> ec.EllipticCurvePrivateKey:
    """Generate a P-256 key, which every OpenSSL build accepts.  Builds restricted to FIPS 140
    refuse Ed25519, which would be no faster."""
    return ec.generate_private_key(ec.SECP256R1())


def usage(**allowed: bool) -> x509.KeyUsage:
    return x509.KeyUsage(**{**dict.fromkeys((
        'digital_signature', 'content_commitment', 'key_encipherment', 'data_encipherment',
        'key_agreement', 'key_cert_sign', 'crl_sign', 'encipher_only', 'decipher_only'), False),
        **allowed})


def signed(issuer: x509.Name, signer: ec.EllipticCurvePrivateKey, subject: x509.Name,
           key: ec.EllipticCurvePrivateKey, now: datetime, end: datetime,
           extensions: list[tuple[x509.ExtensionType, bool]]) -> x509.Certificate:
    """Sign a certificate with `extensions`, a list of (extension, is critical).  Key identifiers
    are added because Python 3.13 requires them."""
    builder = x509.CertificateBuilder(
        issuer_name=issuer, subject_name=subject, public_key=key.public_key(),
        serial_number=x509.random_serial_number())
    builder = builder.not_valid_before(now - EARLIER).not_valid_after(end)
    for extension, is_critical in [
            *extensions, (x509.SubjectKeyIdentifier.from_public_key(key.public_key()), False),
            (x509.AuthorityKeyIdentifier.from_issuer_public_key(signer.public_key()), False)]:
        builder = builder.add_extension(extension, is_critical)
    return builder.sign(signer, hashes.SHA256())


def date(certificate: x509.Certificate) -> str:
    """Return the last day of validity, in UTC."""
    return certificate.not_valid_after_utc.strftime('%Y-%m-%d')


# -- files ------------------------------------------------------------------------------------
def files(directory: Path, name: str) -> tuple[Path, Path]:
    return directory / (name + '.crt'), directory / (name + '.key')


def pem(certificate: x509.Certificate) -> tuple[bytes, int]:
    return certificate.public_bytes(Encoding.PEM), PUBLIC


def secret(key: ec.EllipticCurvePrivateKey) -> tuple[bytes, int]:
    return key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()), PRIVATE


def _read_pem(path: Path) -> bytes:
    try:
        return normalized(path.read_bytes())
    except EncodingError as error:
        raise UsageError('%s: %s' % (path, error)) from None


def read_certificate(path: Path) -> x509.Certificate:
    try:
        return x509.load_pem_x509_certificate(_read_pem(path))
    except ValueError:
        raise UsageError('%s is not a certificate' % path)


def refuse_to_replace(*paths: Path) -> None:
    for path in paths:
        if os.path.lexists(path):
            raise UsageError('%s already exists: add --renew to renew it' % path)


def save(contents: Mapping[Path, tuple[bytes, int]], renew: bool) -> None:
    """Write all of `{path: (data, mode)}`, or nothing.  Existing files are replaced only with
    `renew`, and only once everything is on disk."""
    places = {path: path.with_name('.%s.%s' % (path.name, secrets.token_hex(4))) if renew else path
              for path in contents}
    made: list[Path] = []
    try:
        for path, (data, mode) in contents.items():
            with open(open_as_owner(places[path], os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode),
                      'wb') as file:
                made.append(places[path])
                file.write(data)
                file.flush()
                if renew and exists(path):
                    like(path, file.fileno(), mode)
                os.fsync(file.fileno())
        if renew:
            for path, place in places.items():
                os.replace(place, path)
    except BaseException as error:
        for place in made:
            place.unlink(missing_ok=True)
        if isinstance(error, OSError):
            raise UsageError('cannot write %s: %s' % (path, error.strerror))
        raise


def like(path: Path, descriptor: int, mode: int) -> None:
    """Copy the owner and mode of `path`, so that a daemon under another user can read the new file.
    """
    previous = path.stat()
    new = os.fstat(descriptor)
    if (previous.st_uid, previous.st_gid) != (new.st_uid, new.st_gid):
        os.fchown(descriptor, previous.st_uid, previous.st_gid)
    # The group may read a private key if the operator allowed that; other users never.
    os.fchmod(descriptor, S_IMODE(previous.st_mode) & (0o640 if mode == PRIVATE else 0o666))


def revoked(path: Path) -> set[int]:
    """Return the serial numbers that this ca.crt revokes."""
    return {entry.serial_number
            for text in LIST.findall(_read_pem(path))
            for entry in x509.load_pem_x509_crl(text)}


def signed_list(certificate: x509.Certificate, key: ec.EllipticCurvePrivateKey,
                serials: set[int], now: datetime) -> bytes:
    """Return a CRL to append to the CA certificate, valid for as long as that certificate."""
    builder = x509.CertificateRevocationListBuilder(
        issuer_name=certificate.subject, last_update=certificate.not_valid_before_utc,
        next_update=certificate.not_valid_after_utc)
    builder = builder.add_extension(x509.CRLNumber(int(now.timestamp())), False).add_extension(
        x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), False)
    for number in sorted(serials):
        entry = x509.RevokedCertificateBuilder(number, now.astimezone(timezone.utc))
        builder = builder.add_revoked_certificate(entry.build())
    return builder.sign(key, hashes.SHA256()).public_bytes(Encoding.PEM)
