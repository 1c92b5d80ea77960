"""The file of variables that describes a site.  Both systemd and sh read it."""
import re
import shlex
from dataclasses import dataclass
from typing import NoReturn

from ..cluster.addresses import parse, parse_masters
from ..cluster.table.blob_settings import SCHEME
from ..configuration.conf_syntax import UsageError, decoded
from ..local.control import TO_PAGE

# Only these forms mean the same to both programs.
ASSIGNMENT = re.compile(r'''([A-Za-z_]\w*)=(?:([\w@%+=:,./\[\]-]*)|'([^']*)'|"([^"$`\\]*)")''',
                        re.ASCII)
REQUIRED = 'NEO_CLUSTER', 'NEO_MASTERS', 'NEO_BIND', 'NEO_DIR'
NAME = re.compile(r'[^\W_][\w.-]{0,63}', re.ASCII)
LOOPBACK = {'0.0.0.0': '127.0.0.1', '::': '127.0.0.1'}


@dataclass(frozen=True)
class Variables:
    """`text` keeps the operator's comments.  `source` names the file in messages."""
    source: str
    text: str
    values: dict[str, str]

    @classmethod
    def parse(cls, source: str, data: bytes) -> 'Variables':
        """Raises UsageError, which shows no value: it may be a secret."""
        lines = [line.strip() for line in decoded(source, data).splitlines()]
        values = {}
        for number, line in enumerate(lines, 1):
            if found := ASSIGNMENT.fullmatch(line):
                values[found[1]] = found[2] or found[3] or found[4] or ''
            elif line and not line.startswith('#'):
                raise UsageError('%s, line %d: write NAME=value, and put a value with spaces or'
                                 ' special characters in single quotes' % (source, number))
            elif line.endswith('\\'):
                raise UsageError('%s, line %d: remove the backslash at the end of this comment, or'
                                 ' systemd may ignore the next line' % (source, number))
        variables = cls(source, '\n'.join(lines) + '\n', values)
        variables._check()
        return variables

    def _check(self) -> None:
        for name in REQUIRED:
            if not self.values.get(name):
                self._refuse(name, 'it is missing')
        if not NAME.fullmatch(self.cluster):
            self._refuse('NEO_CLUSTER', 'a name has up to 64 letters, digits and ._-')
        for name, path in ('NEO_DIR', self.directory), ('NEO_BACKUP', self.backup_directory):
            if path and not path.startswith('/'):
                self._refuse(name, 'give an absolute path')
        for name in 'NEO_MASTERS', 'NEO_BIND', 'NEO_HTTP':
            try:
                parse_masters(self.values.get(name) or 'localhost')
            except ValueError as error:
                self._refuse(name, str(error))

    def _refuse(self, name: str, reason: str) -> NoReturn:
        raise UsageError('%s: %s: %s' % (self.source, name, reason))

    def changed(self, **values: str) -> 'Variables':
        """Return the file with these values, in place of their previous lines or at its end."""
        lines = self.text.splitlines()
        for name, value in values.items():
            assignment = '%s=%s' % (name, shlex.quote(value))
            if name not in self.values:
                lines.append(assignment)
            lines = [assignment if line.startswith(name + '=') else line for line in lines]
        return self.parse(self.source, '\n'.join(lines).encode())

    @property
    def cluster(self) -> str:
        return self.values['NEO_CLUSTER']

    @property
    def directory(self) -> str:
        return self.values['NEO_DIR']

    @property
    def masters(self) -> list[tuple[str, int]]:
        return parse_masters(self.values['NEO_MASTERS'])

    @property
    def hosts(self) -> list[str]:
        return [host for host, _ in self.masters]

    @property
    def host(self) -> str:
        """The machine that has this file.  It is empty in the site's directory."""
        return self.values.get('NEO_ADVERTISE', '')

    @property
    def bind(self) -> tuple[str, int]:
        return parse_masters(self.values['NEO_BIND'])[0]

    @property
    def status_page(self) -> tuple[str, int]:
        """The address at which the machine reaches its own page."""
        _, master_port = self.bind
        host, port = parse(self.values.get('NEO_HTTP') or '127.0.0.1', master_port + TO_PAGE)
        return LOOPBACK.get(host, host), port

    @property
    def backup(self) -> str:
        return self.values.get('NEO_BACKUP', '')

    @property
    def has_bucket(self) -> bool:
        return self.backup.startswith(SCHEME)

    @property
    def backup_directory(self) -> str:
        return '' if self.has_bucket else self.backup
