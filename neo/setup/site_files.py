"""Locates the files of a site that was installed with pip, where no layout is prescribed.

cookiecutter-zope-instance writes TARGET/etc/zope.conf, and nothing for ZEO's server.  That has a
zeo.conf somewhere nearby, or only a command line.  It is stopped for the move, so its command is
taken from the files of its service.
"""
import os
import re
import shlex
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

SERVICE_FILES = ('systemd/system/*.service', 'supervisor/supervisord.conf', 'supervisor/conf.d/*',
                 'supervisord.conf', 'supervisord.d/*')
# The directory may be an instance, have instances, or be a project with backend/instance.
PLACES = '', '*/', '*/*/'
COMMAND = re.compile(r'^(?:command|ExecStart)[ \t]*=[ \t]*(.*(?:\n[ \t]+\S.*)*)', re.M)
DIRECTORY = re.compile(r'^(?:directory|WorkingDirectory)[ \t]*=[ \t]*(/.*\S)', re.M)
ZEO_OPTIONS = {'-C': 'conf', '--configure': 'conf', '-a': 'address', '--address': 'address',
               '-f': 'file', '--filename': 'file'}


class Service(NamedTuple):
    source: Path
    words: list[str]
    directory: str | None       # the working directory

    def path(self, word: str) -> str:
        return os.path.normpath(os.path.join(self.directory or '/', word))


class ServerSettings(NamedTuple):
    """Where a ZEO server is described: in a `conf`, or by the options of runzeo."""
    source: Path
    conf: Path | None
    address: str | None = None
    files: Sequence[str] = ()
    directory: str | None = None


def services(etc: Path) -> list[Service]:
    """Return the commands that systemd and supervisor are configured to run."""
    found = []
    for path in _files(etc, SERVICE_FILES):
        text = path.read_text(errors='surrogateescape').replace('\\\n', ' ')
        for section in re.split(r'(?m)^\[', text):
            command = COMMAND.search(section)
            directory = DIRECTORY.search(section)
            if command:
                # The second round splits the argument of `sh -c`.
                words = [word for part in _split(command[1]) for word in _split_script(part)]
                found.append(Service(path, words, directory[1] if directory else None))
    return found


def _split(text: str) -> list[str]:
    with suppress(ValueError):
        return shlex.split(text)
    return text.split()


def _split_script(word: str) -> list[str]:
    return _split(word) if re.search(r'\b(runzeo|runwsgi) ', word) else [word]


def _files(directory: Path, patterns: Iterable[str]) -> list[Path]:
    found = {path.resolve(): path for pattern in patterns
             for path in sorted(directory.glob(pattern)) if path.is_file()}
    return sorted(found.values())


def zope_confs(directory: Path) -> list[Path]:
    return _files(directory, [place + 'etc/zope.conf' for place in PLACES])


def servers(directory: Path, known: list[Service]) -> Iterator[ServerSettings]:
    """Yield the ZEO servers of this machine that can be found.  They may belong to other sites."""
    started = list(filter(None, map(_server_of, known)))
    yield from started
    confs = _files(directory, [place + name for place in PLACES
                               for name in ('zeo*.conf', 'etc/zeo*.conf')])
    if not confs and (directory / 'etc/zope.conf').exists():
        confs = _files(directory.parent, ['zeo.conf', '*/zeo.conf', '*/etc/zeo.conf'])
    taken = {server.conf.resolve() for server in started if server.conf}
    for conf in confs:
        if conf.resolve() not in taken:
            yield ServerSettings(conf, conf)


def _server_of(service: Service) -> ServerSettings | None:
    is_zeo = any(re.search(r'\b(runzeo|zeoctl)$', word) for word in service.words)
    words = iter(service.words if is_zeo else ())
    given: dict[str, list[str]] = {'conf': [], 'address': [], 'file': []}
    for word in words:
        if word.startswith('--'):
            option, _, value = word.partition('=')
        else:
            option = word[:2]
            value = word[2:]
        if option in ZEO_OPTIONS:
            given[ZEO_OPTIONS[option]].append(value or next(words, ''))
    files = [service.path(file) for file in given['file']]
    conf = Path(service.path(given['conf'][-1])) if given['conf'] else None
    if not files and not (conf and conf.is_file()):
        return None
    address = given['address'][-1] if given['address'] else None
    return ServerSettings(conf or service.source, conf, address, files, service.directory)


def interpreters(conf: Path, directory: Path, known: list[Service]) -> set[str]:
    """Return the interpreters that may run this zope.conf: those of its services, or else those of
    the nearest environments that have Zope."""
    programs = []
    for service in known:
        paths = [Path(service.path(word)) for word in service.words]
        if any(path.suffix == '.ini' and os.path.realpath(path.parent)
               == os.path.realpath(conf.parent) for path in paths):
            programs += [path.parent for path in paths if os.path.exists(path.parent / 'runwsgi')]
    for parent in conf.parents[1:]:
        if programs:
            break
        if parent.is_relative_to(directory):
            patterns = ['bin/runwsgi', '*/bin/runwsgi']
        elif parent == directory.parent:        # its other directories may be other sites
            patterns = ['bin/runwsgi', '.venv/bin/runwsgi', 'venv/bin/runwsgi']
        else:
            break
        programs = [script.parent for script in _files(parent, patterns)]
    # Only the directory is resolved: the interpreter itself is a link out of the environment.
    return {str(path.resolve() / 'python') for path in programs if (path / 'python').exists()}
