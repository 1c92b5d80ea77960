"""How neoctl, neobackup and neomigrate find their cluster and their credentials.

The command line overrides the file of -f, which overrides the environment.  Without -f, CTL_FILE
comes last, or the file of the neoserver in this container.  The environment and these two files are
used only if they describe the cluster that is meant.
"""
import os
import sys
from argparse import ArgumentParser, Namespace
from collections.abc import Callable, Iterable
from pathlib import PurePath
from typing import Any

from ..cluster.addresses import parse, parse_masters, with_master_port
from ..cluster.formatting import printable
from ..cluster.quotes_and_comments import plain
from ..local import control
from ..local.control import CTL_FILE as CTL_FILE
from ..own_version import __version__
from ..runtime.network.host_addresses import LOOPBACK as LOOPBACK
from ..runtime.network.host_addresses import reach_directly
from ..runtime.security.protection import ProtectionError, protection, unused_by_callers
from ..variables import is_quoted, value_of
from . import option_sources as sources
from .conf_syntax import DEFAULT, OtherHosts, UsageError
from .option_sources import CREDENTIALS, SECRET, TLS, Layer, Setting, Settings
from .option_values import admin_addresses, cluster_name, path
from .options import ADMIN, BIND, KEYS, MASTER, tls_options

ENVIRONMENT = 'the environment'
Converters = dict[str, Callable[[str], Any]]        # by key


def admins(text: str) -> list[tuple[str, int]]:
    return [(LOOPBACK.get(host, host), port) for host, port in admin_addresses(text or BIND[ADMIN])]


# The keys that say where a cluster is.
ADDRESSES: Converters = {'masters': parse_masters, 'admin': admins}


def connection_settings(given: Namespace, where: str, own: Layer, *more: str) -> Settings:
    """Return the settings of `cluster`, the credentials and `where`, which is a key of ADDRESSES,
    and of `more` keys.  `own` is what the command line sets."""
    settings = Settings(sources.host_of(given.hostname), own)
    keys = ['cluster', where, *CREDENTIALS, 'tls', *['advertise'] * (where == 'admin'), *more]

    def read(file: str) -> Layer:
        _check_volume(file)
        try:
            _, found = sources.file(file, given.section, 'admin', settings, KEYS, KEYS)
        except OtherHosts:              # this machine runs no admin node
            _, found = sources.file(file, None, DEFAULT, settings, KEYS, KEYS)
            if given.section is not None or where not in {*found, *settings}:
                raise
        found.setdefault('admin', found.get('bind') or Setting(BIND[ADMIN], 'default', ''))
        _use_own_credentials(file, found)
        _reach_own_nodes(file, found)
        return _for_callers({key: found[key] for key in keys if key in found})

    if given.file is not None:
        settings.add_compatible(read(given.file))
    variables = sources.environment(keys, settings.host.text)
    _add_if_meant(settings, _for_callers(variables), where, ENVIRONMENT)
    sources.check_quotes(*sources.SERVER_VARIABLES)
    file = value_of('NEO_CTL_FILE') or control.default_conf() or CTL_FILE
    if given.file is None and file != os.devnull and (os.path.lexists(file) or file != CTL_FILE):
        try:
            found = read(file)
        except UsageError as error:
            if where not in settings or given.section is not None:
                raise
            settings.unused.append(str(error))
        else:
            found.setdefault(where, Setting(BIND[MASTER], 'default', ''))
            _add_if_meant(settings, found, where, file)
    elif given.file is None and given.section is not None and where == 'masters':
        raise UsageError('--section needs a configuration file: specify it with -f')
    return settings


def _check_volume(file: str) -> None:
    """In an installation, the default file is a link to one that the server writes."""
    directory = control.directory_of(file)
    if directory and os.path.islink(file) and not os.path.exists(file):
        raise UsageError("%s has none of the server's files. Check that its disk is mounted, and"
                         ' that the server runs. Otherwise see "The volume is lost" in'
                         ' docs/emergencies.md' % directory)


def _for_callers(layer: Layer) -> Layer:
    """A node that has both certificates and a secret connects with one kind.  Keep only that."""
    stage = layer.pop('tls', None)
    if stage is None or SECRET not in layer or 'ca' not in layer:
        return layer
    unused = unused_by_callers(stage.text)
    return {key: setting for key, setting in layer.items() if key.replace('-', '_') not in unused}


def _use_own_credentials(file: str, found: Layer) -> None:
    """The `neoctl.conf` of `neoctl init` has absolute paths to the files beside it.  Use those
    that are beside it now, so that its directory can be moved or copied."""
    directory, name = os.path.split(os.path.realpath(file))
    if name != 'neoctl.conf':
        return
    if os.path.exists(os.path.join(directory, 'neo.env')):
        _relocate(found, {SECRET}, 'secret', directory)
    elif os.path.exists(os.path.join(directory, 'cluster.json')):       # written by NEO 2.9
        _relocate(found, TLS, 'ca/*', directory)


def _relocate(found: Layer, keys: Iterable[str], pattern: str, directory: str) -> None:
    for key in found.keys() & keys:
        written = PurePath(found[key].text)
        if not (written.is_absolute() and written.match(pattern)):
            continue
        beside = os.path.join(directory, os.path.dirname(pattern), written.name)
        if os.path.exists(beside) or not os.path.exists(written):
            found[key] = found[key]._replace(text=beside)


def _reach_own_nodes(file: str, found: Layer) -> None:
    """The commands beside a neoserver must not depend on the name that it advertises."""
    if control.directory_of(file) and found.keys() >= {'advertise', 'bind'}:
        bound, admin_port = parse(found['bind'].text)
        host, _ = parse(found['advertise'].text, 0)
        reach_directly(host, control.node_ports(admin_port - control.TO_ADMIN), bound)


def _add_if_meant(settings: Settings, layer: Layer, where: str, name: str) -> None:
    for key in 'cluster', where:
        if key in settings and key in layer and not _agree(key, settings[key], layer[key]):
            settings.unused.append('%s: %s differs from %s' % (
                name, layer[key].source, settings[key].source))
            settings.foreign.add(name)
            return
    settings.add_compatible(layer)


def _agree(key: str, one: Setting, other: Setting) -> bool:
    if key == 'cluster':
        return plain(one.text) == plain(other.text)
    try:
        parse_addresses = ADDRESSES[key]
        return not {*parse_addresses(plain(one.text))}.isdisjoint(
            parse_addresses(plain(other.text)))
    except ValueError:
        return False


def print_hints(command: str, keys: Iterable[str]) -> None:
    for hint in sources.misspelled([*keys], KEYS):
        print('%s: %s' % (command, hint), file=sys.stderr)


def check_config(command: str, settings: Settings, files: dict[str, Any],
                 defaults: dict[str, str]) -> int:
    """Load the credentials and print the settings, without connecting.  Return the exit status."""
    try:
        settings.value('masters', parse_masters)
        protection(**files)
    except (UsageError, *ProtectionError) as error:
        print('%s: %s' % (command, printable(settings.explained(str(error)))), file=sys.stderr)
        return 2
    print('%s: the configuration is valid' % command)
    print(*settings.report({**defaults, **dict.fromkeys(CREDENTIALS, 'none')}.items()), sep='\n')
    return 0


# -- neobackup and neomigrate -------------------------------------------------------------------
def add_client_options(parser: ArgumentParser, holder: str, *section_flags: str) -> None:
    """Add the options that both commands have, except the masters and the cluster name."""
    parser.add_argument('-f', '--file', metavar='FILE', help='configuration file to read the'
                        ' cluster name, masters and TLS files from; the command line overrides it'
                        ' (default: %s)' % CTL_FILE)
    parser.add_argument(*section_flags, '--section', metavar='NAME',
                        help='section of that file (default: admin, as for neoctl)')
    sources.add_hostname(parser.add_argument)
    for option in tls_options(holder):
        option.add_to(parser, None)
    parser.add_argument('--check-config', action='store_true', help=sources.CHECK_CONFIG)
    parser.add_argument('-l', '--logfile', metavar='FILE',
                        help='log to this file (default: stderr)')
    parser.add_argument('-v', '--verbose', action='store_true', help='log in more detail')
    parser.add_argument('--version', action='version', version='%(prog)s ' + __version__)


def complete_client(given: Namespace, writes: bool) -> Settings:
    """Set the connection options that the command line omits.  A command that `writes` to the
    cluster has to name it."""
    own = sources.command_line(given, ['cluster', 'masters', *CREDENTIALS])
    settings = connection_settings(given, 'masters', own)
    if given.file is not None:
        if 'cluster' not in settings:
            raise UsageError('%s: neither [%s] nor [DEFAULT] sets `cluster`: check the file, or'
                             ' specify -c' % (given.file, given.section or 'admin'))
        settings.add({'masters': Setting(BIND[MASTER], 'default', '')})
    converters: Converters = {'cluster': cluster_name, **dict.fromkeys(CREDENTIALS, path),
                              'masters': with_master_port}
    for key in settings.keys() - own.keys():
        setattr(given, key.replace('-', '_'), settings.value(key, converters[key]))
    _warn_of_quotes(settings)
    if writes and not given.check_config:
        _check_named(given, own, settings)
    return settings


def _warn_of_quotes(settings: Settings) -> None:
    cluster = settings.get('cluster')
    if cluster and cluster.is_variable and is_quoted(cluster.text):
        print('warning: NEO_CLUSTER has quotes, which count as part of the name. If the cluster'
              ' has another name, remove them', file=sys.stderr)


def _check_named(given: Namespace, own: Layer, settings: Settings) -> None:
    if 'cluster' not in settings or 'masters' not in settings:
        return
    cluster, masters = settings['cluster'], settings['masters']
    if given.file is None and not own.keys() & {'cluster', 'masters'}:
        raise UsageError('this command writes to a cluster, so name it: -c %s for that of %s'
                         % (cluster.text, cluster.source.partition(': [')[0]))
    # The file may describe a cluster on this machine, and the variable another of the same name.
    if given.file is not None and masters.is_variable and not cluster.is_variable and (
            given.masters != BIND[MASTER]):
        raise UsageError('%s does not set `masters`, so this command could write to %s or to'
                         ' NEO_MASTERS: choose with -m' % (given.file, BIND[MASTER]))


def compression(text: str) -> str:
    from ..client.config import compress        # neoctl starts faster without the client
    compress(text)
    return text


def complete_from_environment(given: Namespace, settings: Settings, converters: Converters) -> None:
    """Set a command's own options from their variables, unless the command line has them."""
    for key in converters:
        value = getattr(given, key.replace('-', '_'))
        if value is not None and value is not False:
            settings[key] = Setting('yes' if value is True else str(value),
                                    '--' + key)
    settings.add(sources.environment(converters, settings.host.text))
    for key, convert in converters.items():
        if key in settings and settings[key].is_variable:
            setattr(given, key.replace('-', '_'), settings.value(key, convert))


def credentials(given: Namespace) -> dict[str, Any]:
    """Return the keyword arguments of `protection`."""
    return {name: getattr(given, name) for name in ('ca', 'cert', 'key', 'secret_file')}
