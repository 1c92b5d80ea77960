"""`neoctl init`: writes the variables and the secrets of a site, or changes its variables."""
import os
import re
import secrets
from pathlib import Path, PurePosixPath
from typing import Protocol

from ..cluster.addresses import MASTER_PORT, advertisable, is_loopback, parse, readable
from ..cluster.table.blob_settings import SCHEME, parse_endpoint, parse_url
from ..configuration.conf_syntax import UsageError
from ..disk import exists, fsync_path, make_directories
from ..local.control import node_ports
from . import site
from .paths import AWS, BACKUP_KEY, CLUSTER, DATA, ETC, SECRET, UNFIT, VARIABLES, is_within
from .release import own_release
from .system import write_file
from .variables import NAME, Variables

HEADER = """\
# The variables of neoserver: docs/reference/programs.md. Change them in the directory that
# `neoctl init` wrote, and run `neoctl deploy`. That overwrites the copy of each machine.
"""
ROLES = 'node', 'client', 'monitor'
CREDENTIALS = """\
[profile neobackup]
# The credentials of the backup's bucket. Remove the lines that you do not need:
# a machine with a role needs no keys.
region =
aws_access_key_id =
aws_secret_access_key =
"""
NOT_SHARED = ('--backup: each server must be able to write the backup, so it cannot be on %s alone.'
              ' Give s3://BUCKET/PREFIX, or a directory that all machines share')
IF_SEVERAL_RUN = ('If the site already runs on several machines, follow "Add a machine" in'
                  ' docs/operations.md instead.')


class Options(Protocol):
    """What `neoctl init` was given."""
    hosts: list[str]
    cluster: str | None
    directory: Path
    backup: str | None
    endpoint: str | None
    data: str | None
    port: int | None
    add: str | None
    remove: str | None
    rename: str | None


def run(options: Options) -> list[str]:
    """Run the command, and return the lines to print."""
    directory = options.directory
    own_release()                       # it may refuse, so it comes before any change
    if options.hosts:
        variables = _new_variables(options)
    else:
        variables = _changed_variables(options)
        site.check_secrets(directory, variables)
    if options.backup is not None:
        variables = _with_backup(variables, options.backup)
    site.check_backup(variables)
    endpoint = _endpoint(options)

    if options.hosts:
        _make_private(directory)
        lines = ['%s: %s\n' % (role, secrets.token_hex(32)) for role in ROLES]
        _write_new(directory / SECRET, ''.join(lines))
    if options.backup is not None and variables.has_bucket:
        _write_new(directory / BACKUP_KEY, secrets.token_hex(32) + '\n')
        _write_new(directory / AWS, CREDENTIALS + endpoint)
    # Only this file makes a site, so an interrupted command can be repeated.
    write_file(str(directory / VARIABLES), variables.text.encode(), 0o600)
    site.write_bundles(directory)
    for former in options.remove, options.rename and 'localhost':
        if former:
            site.bundle_path(directory, _host(former)).unlink(missing_ok=True)
    lines = _report(variables, directory)
    if options.add and len(variables.hosts) > 2:
        lines.append(IF_SEVERAL_RUN)
    return lines


def _make_private(directory: Path) -> None:
    """`make_directories` would give it to the owner of its parent, who may be Zope's user."""
    parent = str(directory.absolute().parent)
    make_directories(parent)
    directory.mkdir(exist_ok=True)
    directory.chmod(0o700)
    fsync_path(parent)


def _write_new(path: Path, text: str) -> None:
    """A secret that the operator has put there stays: it may be that of a lost site."""
    if not os.path.lexists(path):
        write_file(str(path), text.encode(), 0o600)


def _new_variables(options: Options) -> Variables:
    directory = options.directory
    if site.has_site(directory):
        raise UsageError('%s already has a site: edit its %s, or give another directory with --dir'
                         % (directory, VARIABLES))
    if exists(directory) and set(os.listdir(directory)) - {SECRET, BACKUP_KEY, AWS}:
        raise UsageError('%s is not empty: give another directory with --dir' % directory)
    if options.add or options.remove or options.rename:
        raise UsageError('a list of hosts is only for a new site')
    cluster = CLUSTER if options.cluster is None else options.cluster
    if not NAME.fullmatch(cluster):
        raise UsageError('-c: %r is not a name of up to 64 letters, digits and ._-' % cluster)
    values = {
        'NEO_CLUSTER': cluster,
        **_addresses(list(map(_host, options.hosts)), options.port or MASTER_PORT),
        # In a subdirectory, so that the server fails if the disk is not mounted.
        'NEO_DIR': '%s/%s' % (_directory('--data', options.data or DATA), cluster),
        'NEO_SECRET_FILE': '%s/%s' % (ETC, SECRET),
        'AWS_CONFIG_FILE': '%s/%s' % (ETC, AWS)}
    return Variables(str(directory / VARIABLES), HEADER, {}).changed(**values)


def _changed_variables(options: Options) -> Variables:
    directory = options.directory
    is_change = options.add or options.remove or options.rename or options.backup
    if not (site.has_site(directory) or is_change):
        raise UsageError('name the machines of the site, as in `neoctl init db1 db2 db3`')
    variables = site.read_variables(directory)
    if options.data or options.port:
        raise UsageError('--data and --port are only for a new site')
    if options.cluster not in (None, variables.cluster):
        raise UsageError('%s has the cluster %s, not %s'
                         % (directory, variables.cluster, options.cluster))
    hosts = variables.hosts
    _, port = variables.bind
    if options.rename:
        if not is_loopback(hosts[0]):
            raise UsageError('--rename is only for a site on localhost. To correct a name that is'
                             ' not deployed yet, edit %s' % variables.source)
        return variables.changed(**_addresses([_host(options.rename)], port))
    if options.add:
        hosts.append(_host(options.add))
    elif options.remove:
        hosts = _without(hosts, _host(options.remove))
    else:
        return variables
    return variables.changed(NEO_MASTERS=_addresses(hosts, port)['NEO_MASTERS'])


def _without(hosts: list[str], removed: str) -> list[str]:
    if removed not in hosts:
        raise UsageError('%s is not one of the hosts, %s' % (removed, ' '.join(hosts)))
    if hosts == [removed]:
        raise UsageError('%s is the only machine' % removed)
    return [host for host in hosts if host != removed]


def _host(text: str) -> str:
    if re.fullmatch(r'([^:]+|\[.*\]):\d+', text):
        raise UsageError('%s has a port: give only the host, and use --port' % text)
    if '@' in text:
        raise UsageError('%s has a user: give only the host, and set the user in ~/.ssh/config'
                         % text)
    bare = text.lower().strip('[]')
    try:
        host, _ = parse(advertisable(readable((bare, MASTER_PORT))))
    except ValueError as error:
        raise UsageError('%r is not the name of a machine: %s' % (text, error))
    if host == site.APPLICATION or host.startswith('-'):
        raise UsageError('%s cannot be the name of a machine: use another name, or the IP address'
                         % host)
    return str(host)


def _addresses(hosts: list[str], port: int) -> dict[str, str]:
    if len(set(hosts)) < len(hosts):
        raise UsageError('the site would have a machine twice: %s' % ' '.join(hosts))
    if len(hosts) > 1 and any(map(is_loopback, hosts)):
        raise UsageError('other machines cannot reach localhost: give it a real name, in an'
                         ' existing site with `neoctl init --rename HOST`')
    # On Debian, a machine's own name resolves to 127.0.1.1, so a server cannot listen on its name.
    if is_loopback(hosts[0]):
        bound = hosts[0]
    elif ':' in hosts[0]:
        bound = '::'
    else:
        bound = '0.0.0.0'
    return {'NEO_MASTERS': ' '.join([readable((host, port)) for host in hosts]),
            'NEO_BIND': readable((bound, port))}


def _directory(option: str, text: str) -> str:
    path = PurePosixPath(text)
    if not re.fullmatch(r'(/[\w.+-]+)+/?', text, re.ASCII) or '..' in path.parts:
        raise UsageError('%s: %r is not an absolute path of letters, digits and ._+-'
                         % (option, text))
    if closed := is_within(text, UNFIT):
        raise UsageError('%s: services cannot keep files under %s: choose a directory such as'
                         ' /srv/%s' % (option, closed, option.removeprefix('--')))
    return str(path)


def _with_backup(variables: Variables, text: str) -> Variables:
    if text.startswith(SCHEME):
        try:
            bucket, prefix = parse_url(text)
        except ValueError as error:
            raise UsageError('--backup: %s' % error)
        return variables.changed(
            NEO_BACKUP='%s%s/%s/%s' % (SCHEME, bucket, prefix, variables.cluster),
            NEO_ENCRYPTION_KEY='%s/%s' % (ETC, BACKUP_KEY))
    host, colon, _ = text.partition(':')
    if colon and host in variables.hosts:
        raise UsageError(NOT_SHARED % host)
    if colon:
        raise UsageError('--backup: give a directory, or s3://BUCKET/PREFIX and the address of the'
                         ' store with --endpoint')
    place = '%s/%s' % (_directory('--backup', text), variables.cluster)
    if is_within(place, (variables.directory,)):
        raise UsageError('--backup: %s is for the database: choose another directory, on another'
                         ' disk if possible' % text)
    if variables.has_bucket:            # the manual restores a directory without a key
        return variables.changed(NEO_BACKUP=place, NEO_ENCRYPTION_KEY='')
    return variables.changed(NEO_BACKUP=place)


def _endpoint(options: Options) -> str:
    """Return the line for a new file of credentials."""
    if options.endpoint is None:
        return ''
    if not (options.backup or '').startswith(SCHEME):
        raise UsageError('--endpoint is an option of --backup s3://BUCKET/PREFIX')
    if exists(options.directory / AWS):
        raise UsageError('--endpoint: set endpoint_url under [profile neobackup] in %s instead'
                         % (options.directory / AWS))
    try:
        return 'endpoint_url = %s\n' % parse_endpoint(options.endpoint)
    except ValueError as error:
        raise UsageError('--endpoint: %s' % error)


def _report(variables: Variables, directory: Path) -> list[str]:
    hosts = variables.hosts
    _, port = variables.bind
    lines = ['Wrote the cluster %s, on %s. Its settings are in %s.'
             % (variables.cluster, ' '.join(hosts), directory / VARIABLES),
             'Keep %s secret: it gives access to all data.' % directory]
    if len(hosts) == 1:
        lines.append('One machine holds the only copy of the data.')
    if len(hosts) == 2:
        lines.append('Both machines hold all data, but automatic failover needs a third one.')
    if not is_loopback(hosts[0]):
        lines.append('Firewalls must let the machines and the applications reach the TCP ports %d,'
                     ' %d and %d.' % tuple(sorted(node_ports(port))))
    if variables.has_bucket:
        lines.append('Nobody can restore the backup without %s: keep a copy away from the machines'
                     ' and the bucket.' % (directory / BACKUP_KEY))
    elif not variables.backup:
        lines.append('There is no backup. To add one: `neoctl init --backup PLACE`')
    elif len(hosts) > 1:
        lines.append('All machines must share %s, as over NFS.' % Path(variables.backup).parent)
    if site.missing_credentials(directory):
        lines.append("Write the bucket's credentials into %s." % (directory / AWS))
    return [*lines, site.next_step(directory)]
