"""The key and the credentials of a backup in a bucket.  Only the backup's machine gets them."""
import os
import secrets
from pathlib import Path

from ...configuration.conf_syntax import UsageError, parse_sections
from ...saved_files import normalized
from ..changes import write_file
from .config_files import ETC
from .layout import Site
from .settings import AWS, DIRECTORY, merged

KEY, CREDENTIALS = 'backup.key', 'backup-aws.conf'
PROFILE = 'profile neobackup'
TEMPLATE = """\
[%s]
# The credentials of the backup's bucket. Remove the lines that you do not need:
# a machine with a role needs no keys.
region =
aws_access_key_id =
aws_secret_access_key =
""" % PROFILE


def create(out: Path, endpoint: str | None) -> None:
    """Write the files that are missing, and set the endpoint."""
    if not os.path.lexists(out / KEY):
        write_file(str(out / KEY), secrets.token_hex(32).encode() + b'\n', 0o600)
    path = out / CREDENTIALS
    text = _read_credentials(path).decode() if path.exists() else TEMPLATE
    if endpoint:
        text = merged(text, {PROFILE: {'endpoint_url': endpoint}})
    try:
        parse_sections(str(path), text.encode())
    except UsageError:          # the key is there in another spelling
        raise UsageError('--endpoint: change endpoint_url in %s instead' % path) from None
    write_file(str(path), text.encode(), 0o600)


def _read_credentials(path: Path) -> bytes:
    data = normalized(path.read_bytes())
    sections = parse_sections(str(path), data)
    if PROFILE not in sections or any(sections[name] for name in sections.keys() - {PROFILE}):
        raise UsageError('%s must have one section, [%s]' % (path, PROFILE))
    return data


def read_key(site: Site) -> bytes:
    """Return the key.  A new one would not open the backup, so a lost one is never replaced."""
    try:
        return (site.out / KEY).read_bytes()
    except FileNotFoundError:
        raise UsageError('%s is missing, and the backup cannot be restored without it: copy it from'
                         ' %s:%s/%s' % (site.out / KEY, site.layout.backup_host, ETC, KEY))


def check_settings(out: Path, files: dict[str, bytes]) -> None:
    """Refuse site files that would give these secrets to all machines."""
    if KEY in files:
        raise UsageError('%s has the name of the key of the backup: rename it, or move it to %s'
                         % (out / DIRECTORY / KEY, out))
    if PROFILE in parse_sections(str(out / DIRECTORY / AWS), files.get(AWS, b'')):
        raise UsageError('all machines get %s: move its [%s] to %s'
                         % (out / DIRECTORY / AWS, PROFILE, out / CREDENTIALS))


def added_to(files: dict[str, bytes], site: Site) -> dict[str, bytes]:
    """Return the site's files as the backup's machine gets them."""
    check_settings(site.out, files)
    aws = files.get(AWS, b'') + b'\n' + _read_credentials(site.out / CREDENTIALS)
    return {**files, KEY: read_key(site), AWS: aws}


def empty_values(credentials: bytes) -> list[str]:
    """Return the keys of the template that have not been filled in."""
    values = parse_sections(AWS, credentials)[PROFILE]
    return [key.replace('-', '_') for key, value in values.items() if not value]


def advice(out: Path) -> list[str]:
    lines = ['The backup is encrypted with %s. Without that file, nobody can restore it: keep a'
             ' copy of %s in a place that survives the loss of all machines, and not in the bucket.'
             % (out / KEY, out)]
    if empty_values((out / CREDENTIALS).read_bytes()):
        lines.append("Write the bucket's credentials into %s." % (out / CREDENTIALS))
    return lines
