"""The table of options, and how a daemon reads them: from the command line, a configuration file,
the environment or the defaults, in this order.

`neo.conf` explains each key, and a test keeps it so.
"""
import os

from ..cli.effects import HARMLESS, declare
from ..cluster.addresses import advertisable, parse, parse_masters, readable
from ..cluster.placement import MODULO, RUNS
from ..cluster.quotes_and_comments import plain
from ..cluster.table.cluster_version import CURRENT, PREVIOUS
from ..own_version import __version__
from ..protocol import limits
from ..runtime.security.tls import ONLY, STAGES
from ..storage.engine import ADAPTERS
from . import option_sources as sources
from .command_line import Parser, typed as typed
from .conf_syntax import UsageError, one_line as one_line
from .option_values import (ADMIN_PORT, MASTER_PORT, address, admin_addresses, boolean, choice,
                            cluster_name, cluster_version, host_names, integer, line, machine,
                            mail_addresses, mail_sender, mail_server, mail_user, megabytes, name,
                            page_address, path, period, seconds)

STARTTLS, IMPLICIT, NO_TLS = MAIL_TLS = 'starttls', 'implicit', 'none'
TEXT, JSON = 'text', 'json'      # formats of logs
MASTER, STORAGE, ADMIN = 'neomaster', 'neostorage', 'neoadmin'
DAEMONS = MASTER, STORAGE, ADMIN
BIND = {MASTER: '127.0.0.1:%d' % MASTER_PORT, STORAGE: '127.0.0.1:0',
        ADMIN: '127.0.0.1:%d' % ADMIN_PORT}
DATABASE = './%s-%s.sqlite'     # cluster, node
# For a database server that is not there yet: who starts this process again by habit (as supervisor
# does, three times) would give it up, where a server needs longer after a power cut.
WAIT = 60
YES_OR_NO = 'yes', 'no', 'true', 'false', 'on', 'off'       # NEO_WAIT as applications read it


# -- the table ------------------------------------------------------------------------------
class Option:
    """`key` is the long option, and the key in a file, unless the option is only for the command
    line.  `default` is a number, which is used, or a text that says what is, or a dict of such by
    daemon.  Only the daemons in `inherited` take it from [DEFAULT]."""

    def __init__(self, key, short, convert, help, metavar=None, daemons=DAEMONS, default=None,
                 required=False, in_file=True, inherited=DAEMONS):
        self.key, self.short, self.convert, self.help = key, short, convert, help
        self.attribute = key.replace('-', '_')      # of Options
        self.metavar, self.daemons, self.default = metavar, daemons, default
        self.required, self.in_file, self.inherited = required, in_file, inherited

    def add_to(self, parser, daemon):
        flags = (['-' + self.short] if self.short else []) + ['--' + self.key]
        default = self.default[daemon] if isinstance(self.default, dict) else self.default
        text = self.help + ' (required)' * self.required
        if default is not None:
            text += ' (default: %s)' % default
        if self.metavar is None:
            parser.add_argument(*flags, dest=self.attribute, action='store_const', const='yes',
                                help=text)
        else:
            parser.add_argument(*flags, dest=self.attribute, metavar=self.metavar,
                                help=text)


def tls_options(holder):
    """Return the options that name the TLS files, or the secret, of a node or a command."""
    return [
        Option('ca', None, path, 'CA certificate of the cluster; turns on TLS', 'FILE',
               default='no TLS'),
        Option('cert', None, path, 'TLS certificate of ' + holder, 'FILE'),
        Option('key', None, path, 'private key of that certificate', 'FILE'),
        Option('secret-file', None, path, 'shared secret that authenticates and encrypts,'
               ' instead of certificates', 'FILE')]


OPTIONS = [
    Option('cluster', 'c', cluster_name, 'cluster name; nodes and clients that give a different'
           ' name are refused', 'NAME', required=True),
    Option('masters', 'm', parse_masters, 'addresses of all masters, by default with port 10000;'
           ' use the same list on every node. Once `neoctl` has changed the masters, their stored'
           ' list overrides it', '"HOST:PORT …"', default=BIND[MASTER]),
    Option('admin', None, admin_addresses, 'admin nodes that neoctl connects to', 'HOST:PORT[,…]',
           daemons=()),
    Option('bind', 'b', address, 'address to listen on; port 0 picks a free port', 'HOST[:PORT]',
           default={**BIND, MASTER: 'the first of --masters'}),
    Option('advertise', None, advertisable, 'address by which others reach this node, if it listens'
           ' on 0.0.0.0 or is behind NAT. Without a port, the bound port is advertised',
           'HOST[:PORT]', default='--bind'),
    Option('name', 'n', name, 'node name shown by neoctl and in logs', 'NAME',
           default='the section name'),
    Option('logfile', 'l', path, 'log file; SIGHUP reopens it for log rotation',
           'FILE', default='stderr'),
    Option('verbose', 'v', boolean, 'also log debug messages'),
    Option('log-format', None, choice(TEXT, JSON), 'plain text, or one JSON object per line',
           '%s|%s' % (TEXT, JSON), default=TEXT),
    *tls_options('this node'),
    Option('tls', None, choice(*STAGES), 'stage of a running cluster\'s change to or from'
           ' certificates: also `accept` them, also `connect` with them, or allow `only` them',
           'accept|connect|only', default=ONLY),
    Option('insecure', None, boolean, 'run without TLS or a secret, although other machines can'
           ' connect'),
    # One port serves one daemon.
    Option('http', None, page_address, 'address of the HTTP endpoints for metrics and health'
           ' checks, and of the status page on an admin node. A value in [DEFAULT] applies only to'
           ' admin nodes', 'HOST[:PORT]',
           default='none', inherited=[ADMIN]),
    Option('http-hosts', None, host_names, 'additional host names that `http` accepts in requests,'
           ' such as the name of a proxy', '"NAME …"', default='none'),
    Option('replicas', 'r', integer(0, limits.MAX_REPLICAS),
           'number of extra copies of each partition in a new cluster; change it later with'
           ' `neoctl set replicas`', 'N', [MASTER],
           default='a copy on each machine, up to three copies'),
    Option('partitions', 'p', integer(1, limits.MAX_PARTITIONS),
           'number of partitions in a new cluster; it cannot be changed later', 'N',
           [MASTER], default=100),
    Option('placement', None, choice(RUNS, MODULO),
           'how a new cluster assigns objects to partitions; it cannot be changed later. `runs`'
           ' keeps neighboring objects together',
           'runs|modulo', [MASTER], default='runs'),
    Option('cluster-version', None, cluster_version,
           'the oldest release that a new cluster serves. With %s, it serves that release until'
           ' `neoctl finalize`' % PREVIOUS, '%s|%s' % (PREVIOUS, CURRENT), [MASTER],
           default='%s; %s if a node runs that release' % (CURRENT, PREVIOUS)),
    Option('autostart', 'A', integer(1, 10000),
           'create a new cluster as soon as this many storages have connected', 'N', [MASTER],
           default='wait for `neoctl start`'),
    Option('state', 'd', path, 'state file, which gives this master a vote in elections. With three'
           ' such masters on three machines, failover is automatic', 'FILE',
           [MASTER],
           default='no vote'),
    Option('idle-timeout', None, seconds,
           'abort a transaction that has stored data, is blocking others and has been idle for this'
           ' long; 0 means no limit', 'SECONDS', [MASTER], default=int(limits.LOCK_PATIENCE)),
    Option('vote-timeout', None, seconds,
           'idle timeout after the vote (`tpc_vote`), when another database in the two-phase commit'
           ' may already have committed; never shorter than --idle-timeout', 'SECONDS', [MASTER],
           default=limits.VOTE_TIMEOUT),
    Option('adapter', 'a', choice(*ADAPTERS), 'database backend', 'SQLite|MySQL', [STORAGE],
           default='MySQL if --database contains @ and is not a path, otherwise SQLite'),
    Option('database', 'd', path, 'SQLite file, or MySQL or MariaDB database', 'STRING',
           [STORAGE], default=DATABASE % ('CLUSTER', 'NAME')),
    Option('database-password-file', None, path, 'file that contains the password for MySQL or'
           ' MariaDB', 'FILE', [STORAGE]),
    Option('topology', None, machine, 'failure domain: a machine, or zone/machine. Copies of a'
           ' partition are placed on different machines and in different zones, and clients prefer'
           ' to read the nearest. For a master or admin node, it only names the machine in reports',
           'LABEL', default='the host of its address'),
    Option('engine', 'e', choice('InnoDB', 'RocksDB'), 'storage engine for new MySQL or MariaDB'
           ' tables',
           'InnoDB|RocksDB', [STORAGE], default='InnoDB'),
    Option('wait', 'w', seconds, 'how long to wait for the database server at startup; 0 means do'
           ' not wait', 'SECONDS', [STORAGE], default=WAIT),
    Option('fill-rate', None, megabytes, 'rate limit for replication from other storages; 0 means'
           ' no limit',
           'MB/s', [STORAGE], default=0),
    Option('background-share', None, integer(1, 100), 'share of time that a busy storage spends on'
           ' background work, such as packs, checks and catching up', 'PERCENT', [STORAGE],
           default=int(100 * limits.SLICE_SHARE)),
    Option('readers', None, integer(0, limits.MAX_READERS), 'number of processes that serve reads'
           ' in addition to the one that commits; 0 means none', 'N', [STORAGE], default=1),
    Option('reset', None, boolean, 'delete the database, if it exists, and exit', None,
           [STORAGE], in_file=False),
    Option('reset-masters', None, boolean, 'use --masters again instead of the list that `neoctl'
           ' add master` or `neoctl drop` has stored. For one start, after the addresses have'
           ' changed', None, [MASTER, STORAGE], in_file=False),
    Option('backup-max-age', None, period, 'warn if there is no backup, or the last one is older'
           ' than this, such as `26h`', 'TIME', [ADMIN], default='no limit'),
    Option('upstream-cluster', None, cluster_name, 'name of the upstream cluster; `neoctl'
           ' standby` makes this cluster its standby', 'NAME', [ADMIN]),
    Option('upstream-masters', None, parse_masters, 'addresses of the upstream masters',
           '"HOST:PORT …"',
           [ADMIN]),
    Option('upstream-ca', None, path, 'CA certificate of the upstream cluster, if it uses TLS',
           'FILE',
           [ADMIN]),
    Option('upstream-cert', None, path, 'read-only client certificate for the upstream cluster',
           'FILE', [ADMIN]),
    Option('upstream-key', None, path, 'private key for --upstream-cert', 'FILE', [ADMIN]),
    Option('upstream-secret-file', None, path, 'shared secret of the upstream cluster, if it uses'
           ' one instead of certificates', 'FILE',
           [ADMIN]),
    Option('rescue-dir', None, path, 'directory in which to save transactions that the upstream'
           ' cluster lacks, before this cluster removes them to become a standby',
           'DIR', [ADMIN], default='the working directory'),
    Option('alert-command', None, line, 'command to run when a problem begins or ends; it receives'
           ' the alert on stdin and in $NEO_ALERT', 'COMMAND', [ADMIN]),
    Option('alert-email', None, mail_addresses, 'send alerts to this email address', 'ADDRESS',
           [ADMIN]),
    Option('alert-from', None, mail_sender, 'sender address of alert emails', 'ADDRESS', [ADMIN],
           default='neo@HOSTNAME'),
    Option('smtp', None, mail_server, 'mail server for `alert-email`', 'HOST[:PORT]', [ADMIN],
           default='the local `sendmail`'),
    Option('smtp-tls', None, choice(*MAIL_TLS), 'encryption of the connection to the mail server',
           '|'.join(MAIL_TLS), [ADMIN],
           default='`implicit` on port 465, otherwise `starttls` if `smtp-user` is set, otherwise'
           ' `none`'),
    Option('smtp-ca', None, path, 'CA certificate that verifies the mail server', 'FILE', [ADMIN],
           default='the system\'s CA certificates'),
    Option('smtp-user', None, mail_user, 'user name for the mail server', 'NAME', [ADMIN],
           default='no login'),
    Option('smtp-password-file', None, path, 'file that contains the password for --smtp-user',
           'FILE',
           [ADMIN]),
]
KEYS = {option.key for option in OPTIONS if option.in_file}


def options_of(daemon):
    return [option for option in OPTIONS if daemon in option.daemons]


# -- command line ---------------------------------------------------------------------------
DESTROYS = {MASTER: HARMLESS, STORAGE: 'with --reset, its database', ADMIN: HARMLESS}


def parser_of(daemon, description):
    parser = Parser(prog=daemon, description=description, allow_abbrev=False)
    parser.add_argument('-f', '--file', metavar='FILE', help='configuration file')
    parser.add_argument('-s', '--section', metavar='NAME',
                        help='section of the configuration file (default: %s)'
                        % daemon.removeprefix('neo'))
    sources.add_hostname(parser.add_argument)
    for option in options_of(daemon):
        option.add_to(parser, daemon)
    declare(parser, DESTROYS[daemon], 'with --reset: only show what would be deleted')
    parser.add_argument('--check-config', action='store_true',
                        help=sources.CHECK_CONFIG)
    parser.add_argument('--version', action='version', version='%(prog)s ' + __version__)
    return parser


# -- all together -------------------------------------------------------------------------------
class Options:
    """One attribute per option of the daemon, plus `section`, `check_config`, `given` (the keys
    that are not there by default), `settings` (their sources) and the parsed `arguments`."""


def read(daemon, description, arguments=None):
    """Parse `arguments`, or the command line.  UsageError says what is wrong."""
    given = parser_of(daemon, description).parse_args(arguments)
    if given.file is None and given.section is not None:
        raise UsageError('-s %s requires a configuration file: give one with -f' % given.section)
    result = Options()
    result.daemon, result.check_config = daemon, given.check_config
    result.arguments = given
    result.section, result.settings = settings_of(daemon, given, sources.host_of(given.hostname))
    result.given = set()
    questions = {}
    for option in options_of(daemon):
        value = result.settings.value(option.key, option.convert)
        if value is not None:
            result.given.add(option.key)
            setting = result.settings[option.key]
            asked = setting.question(value, option.convert is path)
            if asked is not None and setting.is_variable:       # a neoserver lacks the option
                questions[option.key] = asked
            elif asked is not None:
                questions[option.key] = '%s; otherwise give the value with --%s' % (
                    asked, option.key)
        elif isinstance(option.default, int):
            value = option.default
        setattr(result, option.attribute, value)
    _complete(result)
    _settle(questions, result)
    return result


def settings_of(daemon, given, host):
    """Return the section name and the settings that the daemon has on this host."""
    known = options_of(daemon)
    keys = [option.key for option in known if option.in_file]
    section = daemon.removeprefix('neo')
    settings = sources.Settings(host, sources.command_line(given, [it.key for it in known]))
    if given.file is not None:
        section, found = sources.file(
            given.file, given.section, section, settings, keys, KEYS,
            [option.key for option in known if daemon not in option.inherited])
        settings.add({key: found[key] for key in keys if key in found})
    settings.add_compatible(_for_daemon(sources.environment(keys, host.text), settings))
    settings.hints += sources.misspelled(keys, KEYS) + sources.unexpanded(settings)
    settings.hints += sources.without_ipv6({key: setting for key, setting in settings.items()
                                            if setting.written is not None})
    return section, settings


def _for_daemon(variables, settings):
    """Leave out the variables that were set for a client, or for another cluster."""
    if 'cert' in variables and variables['cert'].text == os.environ.get(sources.NEOSIMPLE_CERT):
        variables = {key: variables[key] for key in variables if key not in sources.TLS}
    if 'wait' in variables and variables['wait'].text.lower() in YES_OR_NO:
        del variables['wait']
        settings.unused.append('NEO_WAIT: yes or no is for applications; a storage takes seconds')
    if 'cluster' in settings and {'cluster', 'masters'} <= variables.keys() and (
            plain(settings['cluster'].text) != plain(variables['cluster'].text)):
        del variables['masters']
        if 'masters' not in settings:
            settings.hints.append('NEO_MASTERS is ignored: NEO_CLUSTER differs from %s'
                                  % settings['cluster'].source)
    return variables


def defaults_of(options):
    """Yield each key of the daemon, and its value or meaning if it is not set."""
    for option in options_of(options.daemon):
        value = getattr(options, option.attribute)
        if option.key in ('bind', 'masters'):
            yield option.key, ' '.join(map(readable, value if option.key == 'masters' else [value]))
        elif option.in_file:
            default = value if isinstance(value, str) else option.default
            unset = 'no' if option.convert is boolean else 'none'
            yield option.key, unset if default is None else str(default)


def _settle(questions, options):
    """The names that the database or state file already has were meant.  Who opens a database, or
    a state file, that is given calls `ask` if it has none."""
    options.questions = {}
    if options.daemon == STORAGE and options.database is None:
        known, asked_later = os.path.exists(default_database(options)), False
    else:
        known = asked_later = options.daemon == STORAGE or (
            options.daemon == MASTER and options.state is not None)
    for key, text in questions.items():
        if not known or key not in ('cluster', 'name'):
            raise UsageError(text)
        if asked_later:
            options.questions[key] = text


def ask(options):
    """Nothing has these names yet."""
    for text in options.questions.values():
        raise UsageError(text)


def default_database(options):
    return DATABASE % (options.cluster, options.name)


def _complete(options):
    """What is not given, and what does not fit together."""
    if options.cluster is None:
        raise UsageError('the cluster name is missing: give it with -c or NEO_CLUSTER')
    bind = options.bind
    if bind is None and options.daemon == MASTER and options.masters:
        options.bind = options.masters[0]       # where the others look for it
    else:
        default = parse(BIND[options.daemon])
        try:
            options.bind = parse(bind, default[1]) if bind else default
        except ValueError as e:
            raise UsageError('--bind: %s' % e)
    if options.masters is None:
        options.masters = [parse(BIND[MASTER])]
    if options.name is None:
        options.name = options.section
    options.verbose = bool(options.verbose)
