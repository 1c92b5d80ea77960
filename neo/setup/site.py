"""The directory that `neoctl init` writes, and the bundles that are made from it."""
import os
import shlex
from pathlib import Path
from urllib.parse import urlencode

from ..cluster.addresses import readable
from ..cluster.nodes.roles import CLIENT, MONITOR, NODE
from ..configuration.conf_syntax import UsageError, parse_sections
from ..disk import exists, is_file
from ..local.control import TO_ADMIN
from ..runtime.security.psk import Known
from ..runtime.security.secret import SecretError, read
from ..saved_files import EncodingError, normalized
from . import previous_release
from .bundle import FILE_NAME, Bundle
from .paths import (AWS, BACKUP_KEY, CACHES, CLIENTS, ETC, IF_LOST, MONITOR_CONF, MONITOR_SECRET,
                    NEOCTL_CONF, OUT, SECRET, UNFIT, USED_BACKUP, VARIABLES, is_within)
from .release import own_release
from .system import content_of, write_file
from .variables import Variables

APPLICATION = 'application'
SERVER_EXTRAS = 's3', 'encryption'
# On a machine, these names would belong to separate daemons, or to other commands.
RESERVED = 'neo.conf', 'local.conf', previous_release.RECORD, 'clients', 'replace-zeo'
# An application may still run NEO 2.9, in which server-sync is off by default.
STORAGE_SECTION = """\
# Include this file in <zodb_db> or <zodb>, in place of the storage section.
%import neo.client
<NEOStorage>
    master_nodes {masters}
    name {cluster}
    secret-file {secret_file}
    blob-dir {blob_dir}
    blob-cache-size {blob_cache_size}
    server-sync {server_sync}
</NEOStorage>
"""
ZOPE_SECTION = """\
# For zope.conf, in place of its <zodb_db main>.
<zodb_db main>
    %%include %s/storage.conf
    mount-point /
</zodb_db>
"""
COMMAND_CONF = """\
# For the option -f of neoctl, neobackup and neomigrate.
[DEFAULT]
cluster = %s
masters = %s
admin = %s
secret-file = %s
"""


def has_site(directory: Path) -> bool:
    """Raises UsageError for a directory of the previous release."""
    previous_release.refuse_directory(directory)
    return exists(directory / VARIABLES)


def read_variables(directory: Path) -> Variables:
    if not has_site(directory):
        raise UsageError('%s has no site: give the directory that `neoctl init HOST…` wrote, with'
                         ' --dir. %s' % (directory, IF_LOST))
    path = directory / VARIABLES
    return Variables.parse(str(path), path.read_bytes())


def bundle_path(directory: Path, host: str | None) -> Path:
    # To scp, a colon means a remote file.
    return directory / ((host or APPLICATION).replace(':', '-') + '.tar')


def next_step(directory: Path) -> str:
    option = ''
    if directory != Path(OUT):
        option = ' --dir ' + shlex.quote(str(directory))
    return 'Next, run: neoctl deploy%s' % option


def check_backup(variables: Variables) -> None:
    if len(variables.hosts) > 1 and not variables.backup:
        raise UsageError('several servers need one backup that each of them can write: give'
                         ' --backup of `neoctl init` a bucket, or a directory that all machines'
                         ' share')


def _check_directories(variables: Variables) -> None:
    """The operator may have edited them since `init` has checked its options."""
    for path in filter(None, (variables.directory, variables.backup_directory)):
        if unfit := is_within(os.path.normpath(path), UNFIT):
            raise UsageError('%s: services cannot keep files under %s, so choose another directory'
                             ' than %s' % (variables.source, unfit, path))


def note_used_backup(directory: Path, variables: Variables) -> None:
    """Call this once a machine is installed.  If a later machine lacks the backup's directory, it
    has not mounted the disk, and would begin an empty site."""
    if variables.backup_directory and not _has_used_backup(directory, variables):
        write_file(str(directory / USED_BACKUP), variables.backup.encode(), 0o600)


def _has_used_backup(directory: Path, variables: Variables) -> bool:
    return content_of(directory / USED_BACKUP) == variables.backup.encode()


def _read_secrets(path: Path) -> Known:
    """A running server ignores a faulty file, and would fail only at its next start."""
    try:
        secrets = read(str(path))
    except SecretError as error:
        raise UsageError(str(error))
    for role in NODE, CLIENT:
        if role not in secrets:
            raise UsageError('%s has no line `%s: …`: add one, as docs/security.md shows'
                             % (path, role))
    return secrets


def check_secrets(directory: Path, variables: Variables) -> None:
    """New ones would fit neither the running site nor its backup."""
    needed = [SECRET, BACKUP_KEY] if variables.has_bucket else [SECRET]
    for name in needed:
        if not exists(directory / name):
            raise UsageError('%s is missing: copy it from %s on one of the machines'
                             % (directory / name, ETC))


def missing_credentials(directory: Path) -> list[str]:
    """Return the keys of the AWS configuration that have not been filled in."""
    path = directory / AWS
    sections = parse_sections(str(path), content_of(path) or b'')
    return [key.replace('-', '_') for section in sections.values()
            for key, value in section.items() if not value]


def check_credentials(directory: Path) -> None:
    if missing := missing_credentials(directory):
        raise UsageError('%s has no value for %s: fill that in, or remove the line'
                         % (directory / AWS, ', '.join(missing)))


def write_bundles(directory: Path) -> Variables:
    """Write all that follows from the site's files, and return its variables."""
    variables = read_variables(directory)
    check_backup(variables)
    _check_directories(variables)
    check_secrets(directory, variables)
    files = _site_files(directory)
    secrets = _read_secrets(directory / SECRET)
    has_used_backup = _has_used_backup(directory, variables)
    bundles = [_machine_bundle(variables, files, secrets, host, has_used_backup)
               for host in variables.hosts]
    bundles.append(_application_bundle(variables, secrets, has_buckets=AWS in files))
    for bundle in bundles:
        write_file(str(bundle_path(directory, bundle.host)), bundle.packed(), 0o600)
    conf = _command_conf(variables, str(directory.resolve() / SECRET))
    write_file(str(directory / NEOCTL_CONF), conf, 0o644)
    return variables


def _site_files(directory: Path) -> dict[str, bytes]:
    """Return the files that each machine gets."""
    files = {}
    for path in sorted(directory.iterdir()):
        is_generated = path.suffix == '.tar' or path.name in (NEOCTL_CONF, USED_BACKUP)
        if is_file(path) and FILE_NAME.fullmatch(path.name) and not is_generated:
            files[path.name] = _read_site_file(path)
    return files


def _read_site_file(path: Path) -> bytes:
    if path.name in RESERVED:
        raise UsageError('%s would have no effect on a server: move it away. The settings are the'
                         ' variables in %s' % (path, VARIABLES))
    try:
        return normalized(path.read_bytes())    # a script with CRLF could not be run
    except EncodingError as error:
        raise UsageError('%s: %s' % (path, error))


def _machine_bundle(variables: Variables, site_files: dict[str, bytes], secrets: Known,
                    host: str, has_used_backup: bool) -> Bundle:
    advertised = '[%s]' % host if ':' in host else host
    files = {**site_files, VARIABLES: variables.changed(NEO_ADVERTISE=advertised).text.encode()}
    if MONITOR in secrets:
        files[MONITOR_SECRET] = _secret_of(MONITOR, secrets)
        files[MONITOR_CONF] = _command_conf(variables, '%s/%s' % (ETC, MONITOR_SECRET))
    return Bundle(variables.cluster, host, files, own_release(), SERVER_EXTRAS, has_used_backup)


def _application_bundle(variables: Variables, secrets: Known, has_buckets: bool) -> Bundle:
    secret = _secret_of(CLIENT, secrets)
    cluster = variables.cluster
    directory = '%s/%s' % (CLIENTS, cluster)
    masters = list(map(readable, variables.masters))
    options = {'secret_file': '%s/%s' % (directory, SECRET), 'server_sync': 'true',
               'blob_dir': '%s/%s/blobs' % (CACHES, cluster), 'blob_cache_size': '10GB'}
    texts = {
        'storage.conf': STORAGE_SECTION.format(masters=' '.join(masters), cluster=cluster,
                                               **options),
        'zope.conf': ZOPE_SECTION % directory,
        'uri': 'neo://%s@%s?%s\n' % (cluster, ','.join(masters), urlencode(options, safe='/'))}
    files = {name: text.encode() for name, text in texts.items()}
    extras = ('s3',) if has_buckets else ()         # the blobs may be in one
    return Bundle(cluster, None, {**files, SECRET: secret}, own_release(), extras)


def _secret_of(role: str, secrets: Known) -> bytes:
    """Return the line with which this role calls.  During a rotation, that is the first of two."""
    return b'%s: %s\n' % (role.encode(), secrets[role][0])


def _command_conf(variables: Variables, secret_file: str) -> bytes:
    masters = ' '.join(map(readable, variables.masters))
    admins = ','.join([readable((host, port + TO_ADMIN)) for host, port in variables.masters])
    return (COMMAND_CONF % (variables.cluster, masters, admins, secret_file)).encode()
