"""Where the value of an option comes from: the command line, a file or the environment."""
import os
import re
import socket
from argparse import Namespace
from collections.abc import Callable, Collection, Iterable
from difflib import get_close_matches
from typing import Any, NamedTuple

from ..cluster.formatting import printable
from ..cluster.quotes_and_comments import converted, question
from ..protocol.wording import variable as variable
from ..runtime.network.address_families import has_only_ipv6
from ..storage.engine import adapter_of
from ..variables import check_secret_file, check_unquoted, value_of
from .conf_syntax import DEFAULT, UsageError, read_section

HOSTNAME = '${hostname}'
REFERENCE = re.compile(r'(\$?)\$\{hostname\}')      # a second $ makes it literal
TLS, SECRET = ('ca', 'cert', 'key'), 'secret-file'
CREDENTIALS = *TLS, SECRET
SECRET_FILES = SECRET, 'smtp-password-file', 'database-password-file'
CHECK_CONFIG = 'check the configuration, show each value and its source, and exit'
# neosimple repeats NEO_CERT here: that certificate is not one for a node.
NEOSIMPLE_CERT = 'NEOSIMPLE_CERT'
# No variable gives an action or a confirmation, or selects a file.
COMMAND_LINE_ONLY = ('reset', 'yes', 'force', 'restore', 'full', 'future', 'lost-blobs', 'dry-run',
                     'file', 'section')
# Variables that users of other programs expect, and the keys that they mean.
MEANT = {'secret': SECRET, 'password': 'database-password-file',
         'database-password': 'database-password-file', 'mysql-password': 'database-password-file',
         'master-nodes': 'masters', 'cluster-name': 'cluster', 'address': 'admin'}
# Quotes stay part of these, since data may have been saved under such a name.
NAMES = 'cluster', 'name'
# These tell a command which cluster or neoserver to work on.
SERVER_VARIABLES = 'NEO_CTL_FILE', 'NEO_DIR'
# Kubernetes defines these for each service whose name begins with neo.
INJECTED = re.compile(r'_(PORT|SERVICE_HOST)(_|$)')


class Setting(NamedTuple):
    """The text of one option.  `source` is an option, a variable, or a place in a file."""
    text: str
    source: str
    written: str | None = None          # before ${hostname} is expanded; None on the command line

    @property
    def is_variable(self) -> bool:
        return re.fullmatch(r'NEO_\w+', self.source) is not None

    def question(self, value: object, is_path: bool) -> str | None:
        """Return what is ambiguous about this valid value, or None."""
        if self.written is None or value != self.text or (is_path and os.path.exists(self.text)):
            return None
        asked = question(REFERENCE.sub('host', self.written), is_path)
        if asked and re.search(r'host_?name.? is not expanded', asked, re.I):
            asked += ', or use ' + HOSTNAME
        return asked and '%s: %s' % (self.source, asked)


Layer = dict[str, Setting]              # by key


class Settings(Layer):
    """The settings in effect.  Layers are added in order of precedence."""

    def __init__(self, host: Setting, given: Layer) -> None:
        super().__init__(given)
        self.host = host
        self.hints: list[str] = []      # about probable mistakes
        self.unused: list[str] = []     # sources that were passed over, with the reason
        self.foreign: set[str] = set()  # those that describe another cluster

    def add(self, layer: Layer) -> None:
        for key, setting in layer.items():
            if self.setdefault(key, setting).text != setting.text and setting.is_variable:
                self.unused.append('%s: %s overrides it' % (setting.source, self[key].source))

    def add_compatible(self, layer: Layer) -> None:
        """Add a layer, except for credentials of another kind than those in effect."""
        for kind, others in (TLS, [SECRET]), ([SECRET], [*TLS, 'tls']):
            chosen = [self[key].source for key in kind if key in self and self[key].text]
            if chosen:
                dropped = [layer[key].source for key in others if key in layer]
                if dropped:
                    self.unused.append('%s: %s chooses another kind of credentials'
                                       % (', '.join(dropped), chosen[0]))
                    self.hints.append('not used: ' + self.unused[-1])
                layer = {key: layer[key] for key in layer if key not in others}
        self.add(layer)

    def value(self, key: str, convert: Callable[[str], Any]) -> Any:
        """Return the converted value, or None if it is not set.  UsageError names the source."""
        if key not in self:
            return None
        text, source, written = self[key]
        try:
            if key in SECRET_FILES and self[key].is_variable:
                check_secret_file(text)
            return convert(text) if written is None else converted(convert, text)
        except ValueError as error:
            raise UsageError('%s: %s' % (source, error))

    def report(self, values: Iterable[tuple[str, str]]) -> list[str]:
        """Return the lines of --check-config.  `values` has each key and its default."""
        rows = [('hostname', self.host.text, self.host.source)]
        for key, default in values:
            text, source, written = self.get(key) or Setting(default, 'default')
            rows.append((key, text, 'command line' if key in self and written is None
                         else source.removesuffix(' ' + key)))
        cells = [('%s = %s' % (key, ' '.join(without_password(key, text).splitlines())), source)
                 for key, text, source in rows]
        width = max(len(cell) for cell, _ in cells if len(cell) < 50 or cell is cells[0][0])
        return [printable(line) for line in [
            *['  %-*s  (%s)' % (width, *row) for row in cells],
            *['  not used: ' + text for text in self.unused]]]

    def explained(self, message: str) -> str:
        """Name the variables behind the options, files and addresses that a message mentions."""
        names = [setting.source for key, setting in self.items()
                 if setting.is_variable and setting.source not in message and (
                     re.search(r'--%s(?![\w-])' % key, message)
                     or (key == SECRET and re.search('other side .*secret', message))
                     or (re.search('[/.:]', setting.text) and setting.text in message))]
        return message + (' (set by %s)' % ', '.join(names) if names else '')


# -- the host name ------------------------------------------------------------------------------
def add_hostname(add_argument: Callable[..., object]) -> None:
    add_argument('--hostname', metavar='NAME', help='host name for `${hostname}` and for sections'
                 ' such as `[storage on NAME]` (default: the short host name)')


def host_of(given: str | None) -> Setting:
    """Return the host name: that of --hostname, of NEO_HOSTNAME, or the system's."""
    if given is not None:
        host = Setting(given, 'command line')
    elif value_of('NEO_HOSTNAME'):
        check_quotes('NEO_HOSTNAME')
        host = Setting(value_of('NEO_HOSTNAME'), 'NEO_HOSTNAME')
    else:
        return Setting(socket.gethostname().partition('.')[0], 'this machine')
    if not re.fullmatch(r'[\w:][\w.:-]{0,254}', host.text, re.A):
        raise UsageError('%s: %r is not a host name' % (
            host.source if given is None else '--hostname', host.text))
    return host


def expanded(key: str, text: str, hostname: str) -> str:
    """Replace `${hostname}`, and `$${hostname}` by the literal text.  A shell command, a password,
    and the path of a file that exists under that very name stay as they are."""
    if HOSTNAME not in text or key == 'alert-command' or os.path.exists(text):
        return text
    start, end = _password(key, text)
    before, after = [REFERENCE.sub(lambda found: HOSTNAME if found[1] else hostname, part)
                     for part in (text[:start], text[end:])]
    return before + text[start:end] + after


def unexpanded(settings: Layer) -> list[str]:
    """Return hints about values that spell the host name variable in another way."""
    hints = []
    for key, setting in settings.items():
        found = re.search(r'\$[{(]?host_?name[})]?|\{hostname\}', without_password(
            key, REFERENCE.sub('', setting.written or '')), re.I)
        if found:
            hints.append('%s: %s is not expanded: did you mean %s?'
                         % (setting.source, found[0], HOSTNAME))
    return hints


def without_ipv6(settings: Layer) -> list[str]:
    """Return hints about addresses at which no other machine can reach this one."""
    return ['%s: 0.0.0.0 is only for IPv4, and this network has only IPv6: write [::] instead'
            % settings[key].source for key in ('bind', 'http')
            if key in settings and settings[key].text.startswith('0.0.0.0') and has_only_ipv6()]


def _is_mysql(key: str, text: str) -> bool:
    return key == 'database' and adapter_of(None, text) == 'MySQL'


def _password(key: str, text: str) -> tuple[int, int]:
    """Return where the password of a MySQL database string starts and ends, or (0, 0)."""
    if not _is_mysql(key, text):
        return 0, 0
    from ..storage.engine.mysql.mysql_server import DATABASE
    found = DATABASE.fullmatch(text) or re.match('[^:]*:(?P<password>.*)@', text, re.S)
    return found.span('password') if found and found['password'] else (0, 0)


def without_password(key: str, text: str) -> str:
    if key == 'alert-command' and text != 'none':
        return '(not shown: it may contain a token)'
    if not _is_mysql(key, text):
        return text
    from ..storage.engine.mysql.mysql_server import masked
    return masked(text)


# -- the layers ---------------------------------------------------------------------------------
def command_line(given: Namespace, keys: Iterable[str]) -> Layer:
    texts = {key: getattr(given, key.replace('-', '_'), None) for key in keys}
    return {key: Setting(text, '--' + key) for key, text in texts.items() if text is not None}


def file(path: str, section: str | None, default_section: str, settings: Settings,
         known: Collection[str], anywhere: Collection[str], not_inherited: Collection[str] = ()
         ) -> tuple[str, Layer]:
    """Return the section name and its layer.  Add remarks about the file to `settings`."""
    hostname = settings.host.text
    selection = read_section(path, section, default_section, hostname, known, anywhere)
    settings.hints += [printable(hint) for hint in selection.hints]
    settings.unused += selection.unused
    layer = {}
    for key, origin in selection.origins.items():
        if not (key in not_inherited and origin.name == DEFAULT):
            text = origin.values[key]
            layer[key] = Setting(expanded(key, text, hostname), '%s %s' % (origin.place, key), text)
    return selection.name, layer


def environment(keys: Iterable[str], hostname: str) -> Layer:
    """Return the settings of these keys.  An empty variable counts as not set."""
    found = {}
    for key in keys:
        text = value_of(variable(key))
        if '-----BEGIN ' in text:
            raise UsageError('%s contains a key or certificate: save that in a file, and set the'
                             ' variable to the path' % variable(key))
        if text:
            found[key] = Setting(expanded(key, text, hostname), variable(key), text)
            if key not in NAMES:
                _check_unquoted(found[key])
    return found


def check_quotes(*names: str) -> None:
    """Raise UsageError if one of these variables, which stand for no key, has quotes."""
    for name in names:
        _check_unquoted(Setting(value_of(name), name))


def _check_unquoted(setting: Setting) -> None:
    try:
        check_unquoted(setting.text)
    except ValueError as error:
        raise UsageError('%s: %s' % (setting.source, error)) from None


def misspelled(keys: Collection[str], anywhere: Collection[str],
               is_server: bool = False) -> list[str]:
    """Return hints about variables that have no effect, but seem to be meant for these keys."""
    hints = []
    known = {*keys, *anywhere, 'hostname', 'alert', 'allow-staging'}
    for name, text in sorted(os.environ.items()):
        key = name[4:].lower().replace('_', '-')
        if not name.upper().startswith('NEO_') or not text or INJECTED.search(name) or (
                key in known and name == variable(key)):
            continue
        if key in COMMAND_LINE_ONLY and is_server:
            hints.append('%s is ignored: NEO has no such variable' % name)
        elif key in COMMAND_LINE_ONLY:
            hints.append('%s is ignored: --%s works only on the command line' % (name, key))
        close = [MEANT[key]] if key in MEANT else get_close_matches(key, known, 1, .8)
        hints += ['%s is ignored: did you mean %s?' % (name, variable(meant))
                  for meant in close if meant in keys or meant == 'hostname']
    return [printable(hint) for hint in hints]
