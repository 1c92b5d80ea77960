"""The options of neoserver, and the arguments that they give its nodes."""
import os
from argparse import Namespace
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import quote

from ..backup.location import InBucket, InDirectory, Location, parse_location
from ..cluster.addresses import (MASTER_PORT, USUAL_CLUSTER, advertisable, is_loopback,
                                 is_wildcard, parse, parse_list, readable)
from ..cluster.durations import refuse_bare_m
from ..cluster.table.policies import KEEP_HISTORY, POLICIES
from ..configuration import exposure
from ..configuration import option_sources as sources
from ..configuration import options as daemons
from ..configuration.conf_syntax import UsageError
from ..configuration.option_values import address, path, time_to_keep
from ..configuration.options import ADMIN, JSON, MASTER, STORAGE, Option
from ..disk import exists
from ..local import control
from ..local.control import TO_ADMIN, TO_PAGE, TO_STORAGE
from ..runtime.network.address_families import has_ipv6, has_only_ipv6
from ..runtime.network.host_addresses import Address
from ..runtime.security.protection import protection
from ..runtime.security.tls import ONLY
from ..variables import is_quoted, value_of
from . import volume
from .volume import CONTAINER_BACKUP

KEEP = '30d'
BACKUP_MAX_AGE = '15min'
# SQLite's own cache, in the storage and in its reader.  The kernel caches the file anyway, and
# gives that memory back when the container needs it.
CACHE_KIB = 8192
# These describe a single daemon, so neoserver cannot pass them on to all three.
OF_ONE_NODE = ('name', 'database', 'database-password-file', 'adapter', 'engine', 'state',
               'autostart', 'replicas', 'logfile')
QUOTED_NAME = ('NEO_CLUSTER has quotes, so the name of the cluster includes them: %s. An existing'
               ' site keeps that name, and its applications need the same value. For a new site,'
               ' remove the quotes, and start with an empty volume')


def backup_place(text: str) -> Location:
    place = parse_location(text)
    if isinstance(place, InBucket):
        return place
    if '://' in text:
        raise ValueError('a backup is in a directory, or in s3://BUCKET/PREFIX. Give the address of'
                         ' the store in AWS_ENDPOINT_URL')
    return InDirectory(os.path.abspath(path(text)))


def retention(text: str) -> str:
    time_to_keep(text)
    return text


def history_period(text: str) -> str:
    POLICIES[KEEP_HISTORY].parse(text)
    refuse_bare_m(text)
    return text


def _shared(*keys: str) -> list[Option]:
    return [option for option in daemons.OPTIONS if option.key in keys]


OPTIONS = [
    Option('dir', 'd', path, 'data directory, which is created if needed', 'DIR',
           default='%s in the image' % control.CONTAINER_DIRECTORY),
    Option('cluster', 'c', daemons.cluster_name, 'cluster name', 'NAME',
           default='`%s` in the image' % USUAL_CLUSTER),
    Option('bind', 'b', address, 'address of the master. The storage has the port + 10, the admin'
           ' node - 1, and the status page - 2', 'HOST:PORT',
           default='port %d in the image, on all addresses with --advertise' % MASTER_PORT),
    Option('advertise', None, advertisable, 'name by which applications reach this server, such as'
           ' that of its service. Needs --secret-file, TLS or --insecure', 'HOST'),
    Option('masters', 'm', daemons.line, 'all servers of the site, including this one. They form a'
           ' cluster with a copy on each, up to three', '"HOST[:PORT] …"', default='only its own'),
    Option('keep-history', None, history_period, 'set this policy at each start, and after a'
           ' restore', POLICIES[KEEP_HISTORY].syntax, default='leave it as it is'),
    Option('backup', None, backup_place, 'directory or `s3://BUCKET/PREFIX` of the continuous'
           ' backup', 'PLACE', default='%s in the image, if that is mounted' % CONTAINER_BACKUP),
    Option('keep', None, retention, 'retention period of the backup, in hours, days or weeks, such'
           ' as `26h`, `90d` or `8w`', 'TIME', default=KEEP),
    Option('staging-from', None, backup_place, 'be a staging copy of this backup: fill an empty'
           ' data directory from it, never write there, and make no backup', 'PLACE'),
    Option('encryption-key', None, path, 'key of the backup; a bucket needs one', 'FILE'),
    *_shared('ca', 'cert', 'key', 'secret-file', 'tls', 'insecure', 'log-format', 'verbose'),
    Option('http', None, address, 'address of the status page and the metrics', 'HOST[:PORT]',
           default='127.0.0.1')]
KEYS = [option.key for option in OPTIONS]


@dataclass(frozen=True)
class Backup:
    place: Location             # a directory, or the URL above the generations
    keep: str
    key_file: str | None


@dataclass(frozen=True)
class Origin:
    """The backup of production, which a staging copy only reads."""
    place: Location
    key_file: str | None


@dataclass(frozen=True)
class Settings:
    directory: str
    cluster: str
    bind: Address               # of the master
    host: str                   # by which others reach the nodes
    masters: tuple[Address, ...]
    http: Address
    credentials: dict[str, str]         # files, and the stage of `tls`, by key
    is_insecure: bool
    backup: Backup | None
    keep_history: str | None
    logs_json: bool
    is_verbose: bool
    saved_masters: tuple[Address, ...] = ()     # the master gets these in place of `masters`
    staging_from: Origin | None = None

    @property
    def is_alone(self) -> bool:
        """Otherwise its cluster has grown, or it is to join that of other servers."""
        return self.masters == (self.own,)

    @property
    def own(self) -> Address:
        """The address by which others reach the master."""
        return self.host, self.bind[1]

    @property
    def peers(self) -> list[Address]:
        """The other members.  A server that is not listed has none, and waits to be added."""
        if self.own not in self.masters:
            return []
        return [address for address in self.masters if address != self.own]

    def alone(self) -> 'Settings':
        """Return the settings with which the nodes run until the other members are added."""
        return replace(self, masters=(self.own,))

    def bound(self, distance: int) -> Address:
        host, port = self.bind
        return host, port + distance

    @property
    def addresses(self) -> list[Address]:
        """All on which the nodes listen."""
        return [self.bind, self.bound(TO_STORAGE), self.bound(TO_ADMIN), self.http]

    @property
    def _advertised(self) -> str:
        return '[%s]' % self.host if ':' in self.host else self.host

    def conf(self) -> str:
        """Return the file for the commands."""
        # Its own master comes first: another address may lead to another cluster of that name.
        masters = [self.own, *self.peers] if self.peers else self.masters
        keys = {'cluster': self.cluster, 'masters': ' '.join(map(readable, masters)),
                'admin': readable((self.host, self.bind[1] + TO_ADMIN)),
                'bind': readable(self.bound(TO_ADMIN)), 'advertise': self._advertised,
                **self.credentials}
        lines = ['# neoserver writes this at each start, for the commands.',
                 '[admin]', *['%s = %s' % item for item in keys.items()]]
        return '\n'.join(lines) + '\n'

    def arguments(self, daemon: str) -> list[str]:
        values = {'cluster': self.cluster, 'masters': ' '.join(map(readable, self.masters)),
                  'advertise': self._advertised, **self.credentials, **self._own_values(daemon)}
        values['name'] = '%s-%s' % (self.host, daemon.removeprefix('neo'))
        if self.logs_json:
            values['log-format'] = JSON
        words = ['--%s=%s' % item for item in values.items()]
        if self.is_insecure:
            words.append('--insecure')
        if self.is_verbose:
            words.append('--verbose')
        return words

    def _own_values(self, daemon: str) -> dict[str, str]:
        if daemon == MASTER:
            values = {'bind': readable(self.bind),
                      'state': os.path.join(self.directory, volume.STATE)}
            if self.saved_masters:
                values['masters'] = ' '.join(map(readable, self.saved_masters))
            # It applies only to a new cluster, which needs all of the listed masters.
            if self.own in self.masters:
                values['autostart'] = str(len(self.masters))
            return values
        if daemon == STORAGE:
            path = quote(os.path.join(self.directory, volume.DATABASE))
            return {'bind': readable(self.bound(TO_STORAGE)),
                    'database': 'file:%s?cache_size=-%d' % (path, CACHE_KIB)}
        values = {'bind': readable(self.bound(TO_ADMIN)), 'http': readable(self.http)}
        if self.backup and not value_of('NEO_BACKUP_MAX_AGE'):
            values['backup-max-age'] = BACKUP_MAX_AGE
        return values


def read(given: Namespace) -> tuple[Settings, list[str]]:
    """Return the settings, and hints about probable mistakes.  Raises UsageError, ListenError or
    ProtectionError.  It removes its own variables, so that the nodes get only the others."""
    host = sources.host_of(None)
    found = sources.Settings(host, sources.command_line(given, KEYS))
    found.add_compatible(sources.environment(KEYS, host.text))
    for setting in sources.environment(OF_ONE_NODE, host.text).values():
        raise UsageError('%s is a setting of a single daemon: remove it, or run the daemons'
                         ' separately' % setting.source)
    hints = found.hints + sources.misspelled({*KEYS, *daemons.KEYS}, ['ctl-file', 'container'],
                                             is_server=True)
    settings = _complete({option.key: found.value(option.key, option.convert)
                          for option in OPTIONS})
    if settings.staging_from and not settings.is_alone:
        raise UsageError('a staging copy has only one server: with NEO_STAGING_FROM, name no other'
                         ' in NEO_MASTERS. In the chart, set `replicas: 1`')
    hints += _about_quotes(found, settings)
    hints += sources.without_ipv6(found)
    for key in {*KEYS, *sources.COMMAND_LINE_ONLY} - {'dir'}:
        os.environ.pop(sources.variable(key), None)
    for daemon in MASTER, STORAGE, ADMIN:
        options = daemons.read(daemon, '', settings.arguments(daemon))
        protection(options.ca, options.cert, options.key, options.secret_file, options.tls or ONLY)
        exposure.check(options)
    return settings, hints


def _about_quotes(found: sources.Settings, settings: Settings) -> list[str]:
    """Return a warning if the site keeps quotes in its name.  A new site does not get any."""
    name = found.get('cluster')
    if name is None or not name.is_variable or not is_quoted(name.text):
        return []
    if _is_surely_new(settings):
        raise UsageError('NEO_CLUSTER has quotes, which would become part of the name of this new'
                         ' site: remove them')
    return [QUOTED_NAME % settings.cluster]


def _is_surely_new(settings: Settings) -> bool:
    """An empty volume may also be about to join other servers, or to get a site from its backup."""
    if not settings.is_alone or exists(Path(settings.directory, control.CONF)):
        return False
    if volume.Volume(settings.directory).has_database:
        return False
    if settings.backup is None:
        return True
    if isinstance(settings.backup.place, InBucket):
        return False
    try:
        return set(os.listdir(settings.backup.place.path)).issubset(volume.OF_FILE_SYSTEMS)
    except OSError:                     # a disk that is missing
        return False


def _complete(values: dict[str, Any]) -> Settings:
    directory = values['dir'] or control.default_directory()
    if directory is None:
        raise UsageError('no data directory is given: name it with --dir')
    directory = os.path.abspath(directory)
    if not (values['cluster'] or control.is_container()):
        raise UsageError('outside a container, each site needs a name of its own: give it with -c')
    bind, host = _addresses(values['bind'], values['advertise'], values['http'])
    http = parse(values['http'] or '127.0.0.1', bind[1] + TO_PAGE)
    credentials = {key: os.path.abspath(values[key]) for key in sources.CREDENTIALS if values[key]}
    if values['tls']:
        credentials['tls'] = values['tls']
    return Settings(directory, values['cluster'] or USUAL_CLUSTER, bind, host,
                    _masters(values['masters'], (host, bind[1])), http, credentials,
                    bool(values['insecure']), _backup(values, directory), values['keep-history'],
                    values['log-format'] == JSON, bool(values['verbose']),
                    staging_from=_origin(values))


def _addresses(bind: str | None, advertise: str | None, http: str | None) -> tuple[Address, str]:
    """Return the address on which the master listens, and the host that others connect to."""
    bound, port = parse(bind or _default_bind(advertise, http), 0)
    if not port and not control.is_container():
        raise UsageError('outside a container, each site needs a port of its own: give it with'
                         ' --bind, such as 127.0.0.1:10100')
    port = port or MASTER_PORT
    if not 0 < port + TO_PAGE <= port + TO_STORAGE < 65536:
        raise UsageError('--bind: the other nodes need the ports from %d to %d'
                         % (port + TO_PAGE, port + TO_STORAGE))
    if not advertise:
        if is_wildcard(bound):
            raise UsageError('applications cannot connect to %s: set NEO_ADVERTISE to the name by'
                             ' which they reach this server' % bound)
        return (bound, port), bound
    host, advertised_port = parse(advertise, port)
    if advertised_port != port:
        raise UsageError('--advertise takes only a host: set the port with --bind, and publish it'
                         ' under the same number')
    if is_loopback(host) and not bind:
        bound = host
    return (bound, port), host


def _default_bind(advertise: str | None, http: str | None) -> str:
    """Where IPv4 works, IPv6 stays closed, because a firewall may cover only one of them.  An
    operator who opens the status page to both has decided otherwise."""
    if not advertise:
        return '127.0.0.1'
    if http and parse(http, 0)[0] == '::':
        return '[::]'
    if has_only_ipv6() or (advertise.startswith('[') and has_ipv6()):
        return '[::]'
    return '0.0.0.0'


def _masters(text: str | None, own: Address) -> tuple[Address, ...]:
    try:
        masters = parse_list(text, MASTER_PORT) if text else [own]
    except ValueError as error:
        raise UsageError('NEO_MASTERS: %s' % error) from None
    return tuple(masters)


def _origin(values: dict[str, Any]) -> Origin | None:
    if values['staging-from'] is None:
        return None
    if values['backup'] is not None:
        raise UsageError('NEO_STAGING_FROM and NEO_BACKUP exclude each other, because a staging'
                         ' copy writes no backup. For staging, remove NEO_BACKUP. For production,'
                         ' remove NEO_STAGING_FROM')
    key_file = values['encryption-key'] and os.path.abspath(values['encryption-key'])
    return Origin(values['staging-from'], key_file)


def _backup(values: dict[str, Any], directory: str) -> Backup | None:
    if values['staging-from']:          # what is mounted at /backup may be production's
        return None
    place = values['backup']
    if place is None and control.is_container() and volume.is_mounted(CONTAINER_BACKUP):
        place = InDirectory(CONTAINER_BACKUP)
    if place is None:
        return None
    key_file = values['encryption-key'] and os.path.abspath(values['encryption-key'])
    if isinstance(place, InBucket):
        if key_file is None:
            raise UsageError('a backup in a bucket is encrypted: set NEO_ENCRYPTION_KEY to a file'
                             ' with the output of `openssl rand -hex 32`, and keep a copy of it')
    elif _is_within(place.path, directory) or _is_within(directory, place.path):
        raise UsageError('the backup %s and the data directory %s overlap, so they would be lost'
                         ' together: choose another place' % (place, directory))
    if key_file and _is_within(os.path.realpath(key_file), os.path.realpath(directory)):
        if not os.path.exists(key_file):        # the key itself looks like a relative path
            raise UsageError('NEO_ENCRYPTION_KEY: there is no such file. Give the path of the key'
                             ' file, not the key')
        raise UsageError('the key of the backup is in the data directory, and would be lost with'
                         ' it: keep it elsewhere, such as in a secret')
    return Backup(place, values['keep'] or KEEP, key_file)


def _is_within(inner: str, outer: str) -> bool:
    return Path(inner).is_relative_to(outer)
