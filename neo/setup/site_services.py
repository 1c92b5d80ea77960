"""Reads what systemd and supervisor are configured to run, since the site may be stopped."""
import glob
import os
import re
import shlex
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ..disk import is_file
from . import service_variables

# A file hides those of the same name in the later directories: see systemd.unit(5).
UNIT_DIRECTORIES = ('etc/systemd/system', 'run/systemd/system', 'usr/local/lib/systemd/system',
                    'usr/lib/systemd/system', 'lib/systemd/system')
SUPERVISOR_FILES = ('etc/supervisor/supervisord.conf', 'etc/supervisor/conf.d/*',
                    'etc/supervisord.conf', 'etc/supervisord.d/*')
# Where an administrator looks first.  A service in another place is more easily forgotten.
USUAL_FILES = 'etc/systemd/system/*.service', *SUPERVISOR_FILES
# A site may bring its own supervisor, which any user may start.
SITE_SUPERVISOR_FILES = 'parts/*/supervisord.conf', 'etc/supervisord.conf', 'supervisord.conf'
MAX_SCRIPT_SIZE = 1_000_000      # bytes; buildout lists all eggs in its scripts


class Service(NamedTuple):
    source: Path
    words: list[str]
    directory: str | None       # the working directory
    user: str | None            # None: it is unknown
    groups: list[str]           # the main one, which may be empty, and then additional ones
    is_replaced: bool = False   # a drop-in has another command
    is_sandboxed: bool = False  # it can write only where its unit says
    is_usual: bool = False      # its file is one of USUAL_FILES
    variables: Mapping[str, str] = {}   # they may be secrets

    def path(self, word: str) -> str:
        return os.path.normpath(os.path.join(self.directory or '/', word))

    def paths(self) -> list[Path]:
        return [Path(self.path(word)) for word in self.words]

    def scripts(self) -> Iterator[str]:
        """Yield the text of each script that the command names, without its comments."""
        for path in self.paths():
            with suppress(OSError):
                if is_file(path) and 0 < path.stat().st_size < MAX_SCRIPT_SIZE:
                    text = _read(path)
                    if text.startswith('#!'):
                        yield re.sub(r'(?m)^[ \t]*#(?!!).*', '', text)


def read(root: Path, site: Path) -> list[Service]:
    """Return the services of the machine whose file system is `root`, and those of the site."""
    found = list(_units(root))
    seen: set[Path] = set()
    for path in _files(root, SUPERVISOR_FILES):
        found += _programs(path, 'root', {}, seen)
    for path in _files(site, SITE_SUPERVISOR_FILES):
        found += _programs(path, None, {}, seen)
    usual = {path.resolve() for path in _files(root, USUAL_FILES)}
    return [service._replace(is_usual=service.source.resolve() in usual) for service in found]


def _units(root: Path) -> Iterator[Service]:
    for unit in _visible(root, '*.service'):
        drop_ins = _visible(root, glob.escape(unit.name) + '.d/*.conf')
        text = '\n'.join(map(_read, [unit, *drop_ins]))
        text = re.sub(r'(?m)^[ \t]+', '', text).replace('\\\n', ' ')
        # An empty value removes the earlier ones.
        commands = _values('ExecStart', text)
        directory = _last('WorkingDirectory', text).lstrip('-')
        groups = [_last('Group', text), *' '.join(_values('SupplementaryGroups', text)).split()]
        variables = service_variables.of_unit(root, _values('Environment', text),
                                              _values('EnvironmentFile', text))
        for index, command in enumerate(commands):
            if command:
                yield Service(unit, _words(command.lstrip('-@:+!')), _absolute(directory),
                              _last('User', text) or 'root', groups, '' in commands[index:],
                              _last('ProtectSystem', text) == 'strict', variables=variables)


def _visible(root: Path, pattern: str) -> list[Path]:
    found: dict[str, Path] = {}
    for directory in UNIT_DIRECTORIES:
        for path in (root / directory).glob(pattern):
            found.setdefault(path.name, path)
    # A masked unit is a link to /dev/null.
    return [found[name] for name in sorted(found) if is_file(found[name])]


def _programs(path: Path, user: str | None, inherited: Mapping[str, str],
              seen: set[Path]) -> Iterator[Service]:
    """Yield the programs of this file, and of those that it includes.  `user` runs supervisor,
    which gives the `inherited` variables to all of them."""
    if path.resolve() in seen:
        return
    seen.add(path.resolve())
    text = _read(path).replace('%(here)s', str(path.parent)).replace('\\\n', ' ')
    text = re.sub(r'(?m)[ \t]+;.*', '', text)
    included = []
    sections = re.split(r'(?m)^\[', text)
    for section in sections:
        if section.startswith('supervisord]'):
            inherited = _variables(section, inherited)
    for section in sections:
        if section.startswith('supervisord]'):
            user = _last('user', section) or user
        elif section.startswith('include]'):
            included = _last('files', section).split()
        elif command := _last('command', section):
            yield Service(path, _words(command), _absolute(_last('directory', section)),
                          _last('user', section) or user, [],
                          variables=_variables(section, inherited))
    for pattern in included:
        for name in sorted(glob.glob(os.path.join(path.parent, pattern))):
            if os.path.isfile(name):
                yield from _programs(Path(name), user, inherited, seen)


def _variables(section: str, inherited: Mapping[str, str]) -> dict[str, str]:
    program = section.partition(']')[0].partition(':')[2]
    return service_variables.of_supervisor(_last('environment', section), inherited, program)


def _files(directory: Path, patterns: Iterable[str]) -> list[Path]:
    return [path for pattern in patterns for path in sorted(directory.glob(pattern))
            if is_file(path)]


def _read(path: Path) -> str:
    return path.read_text(errors='surrogateescape')


def _values(key: str, text: str) -> list[str]:
    """An indented line continues a value."""
    values = re.findall(r'(?m)^%s[ \t]*=(.*(?:\n[ \t]+\S.*)*)' % key, text)
    return [value.strip() for value in values]


def _last(key: str, text: str) -> str:
    return ['', *_values(key, text)][-1]


def _absolute(directory: str) -> str | None:
    return directory if os.path.isabs(directory) else None


def _words(command: str) -> list[str]:
    words: list[str] = []
    for word in _split(command):
        is_script = words[-1:] == ['-c'] or re.search(r'\b(runzeo|runwsgi) ', word)
        words += _split(word) if is_script else [word]
    return words


def _split(text: str) -> list[str]:
    with suppress(ValueError):
        return shlex.split(text)
    return text.split()
