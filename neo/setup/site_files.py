"""Locates the files of a site that was installed with pip, where no layout is prescribed.

cookiecutter-zope-instance writes TARGET/etc/zope.conf, and nothing for ZEO's server.  That has a
zeo.conf somewhere nearby, or only a command line.  It is stopped for the move, so its command is
taken from the files of its service.
"""
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from ..disk import exists, is_file
from .site_services import Service

# The directory may be an instance, have instances, or be a project with backend/instance.
PLACES = '', '*/', '*/*/'
ZEO_PROGRAM = re.compile(r'\b(runzeo(\.py)?|zeoctl)$')
ZEO_SCRIPT = re.compile(r'\b(runzeo|zeoctl|zeoserver\.ctl)\b')
ZEO_OPTIONS = {'-C': 'conf', '--configure': 'conf', '-a': 'address', '--address': 'address',
               '-f': 'file', '--filename': 'file'}
STARTS_ZOPE = 'console', 'fg', 'foreground', 'start'     # commands of buildout's bin/instance
SHELL_SCRIPT = re.compile(r'#!.*sh\b')
CONF_PATH = re.compile(r'(?<![\w$})/.])/[^\s"\']+\.conf\b')


class ServerSettings(NamedTuple):
    """Where a ZEO server is described: in a `conf`, or by the options of runzeo."""
    source: Path
    conf: Path | None
    address: str | None = None
    files: Sequence[str] = ()
    directory: str | None = None
    is_started: bool = False    # a service runs ZEO with it
    is_obscure: bool = False    # only a script, or a service in an unusual place, leads to it


def _files(directory: Path, patterns: Iterable[str]) -> list[Path]:
    found = {path.resolve(): path for pattern in patterns
             for path in sorted(directory.glob(pattern)) if is_file(path)}
    return sorted(found.values())


def zope_confs(directory: Path) -> list[Path]:
    return _files(directory, [place + 'etc/zope.conf' for place in PLACES])


def servers(directory: Path, known: list[Service], parts: list[Path]) -> Iterator[ServerSettings]:
    """Yield the ZEO servers of this machine that can be found.  They may belong to other sites.
    `parts` are the zeo.conf files of a buildout."""
    if parts:
        # Other files in a buildout are templates, but a message may have asked for a link.
        confs = parts + [path for path in _files(directory, ['zeo*.conf']) if path.is_symlink()]
    else:
        confs = _files(directory, [place + name for place in PLACES
                                   for name in ('zeo*.conf', 'etc/zeo*.conf')])
    if not confs and exists(directory / 'etc/zope.conf'):
        confs = _files(directory.parent, ['zeo.conf', '*/zeo.conf', '*/etc/zeo.conf'])
    of_services = list(filter(None, map(_server_of, known)))
    nearby = {conf.resolve() for conf in confs}
    for server in of_services:
        yield server._replace(is_obscure=False) if server.source.resolve() in nearby else server
    taken = {server.conf.resolve() for server in of_services if server.conf}
    for conf in confs:
        if conf in parts or conf.resolve() not in taken:
            yield ServerSettings(conf, conf)


def unread_servers(known: list[Service]) -> list[Path]:
    """Return the files of the services that run ZEO with unknown settings, such as `-C $CONF`."""
    return [service.source for service in known
            if not service.is_replaced and _runs_zeo(service) and not _server_of(service)]


def _runs_zeo(service: Service) -> bool:
    return (any(map(ZEO_PROGRAM.search, service.words))
            or any(map(ZEO_SCRIPT.search, service.scripts())))


def _server_of(service: Service) -> ServerSettings | None:
    if not _runs_zeo(service):
        return None
    words = iter(service.words)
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
    if not files and not given['conf']:
        given['conf'] = _built_in_confs(service)
    conf = Path(service.path(given['conf'][-1])) if given['conf'] else None
    if not files and not (conf and is_file(conf)):
        return None
    address = given['address'][-1] if given['address'] else None
    is_plain = service.is_usual and any(map(ZEO_PROGRAM.search, service.words))
    return ServerSettings(conf or service.source, conf, address, files, service.directory,
                          not service.is_replaced, not is_plain)


def _built_in_confs(service: Service) -> list[str]:
    """Return the file that a script such as buildout's bin/zeo names, unless it names several."""
    named = {path for script in service.scripts() for path in CONF_PATH.findall(script)}
    return [*named] if len(named) == 1 else []


def zope_services(conf: Path, known: list[Service], script: Path | None = None) -> list[Service]:
    """Return the services that run this zope.conf: with an .ini file beside it, or with the
    `script` of its buildout.  They may do so in a shell script."""
    def runs_it(service: Service) -> bool:
        words = list(service.words)
        for text in filter(SHELL_SCRIPT.match, service.scripts()):
            words += re.findall(r'[^\s"\'\0]+', text)
        for word, following in zip(words, [*words[1:], '']):
            path = Path(service.path(word))
            if path.suffix == '.ini' and _is_same(path.parent, conf.parent):
                return True
            if script and following in STARTS_ZOPE and _is_same(path, script):
                return True
        return False
    found = list(filter(runs_it, known))
    return [service for service in found if not service.is_replaced] or found


def _is_same(one: Path, other: Path) -> bool:
    return os.path.realpath(one) == os.path.realpath(other)


def interpreters(conf: Path, directory: Path, known: list[Service]) -> set[str]:
    """Return the interpreters that may run this zope.conf: those of its services, or else those of
    the nearest environments that have Zope.  Services that disagree may include a leftover."""
    services = zope_services(conf, known)
    if usual := _named_by([service for service in services if service.is_usual]):
        return usual
    named = _named_by(services)
    if len(named) == 1:
        return named
    nearest = _nearest(conf, directory)
    return named & nearest or named or nearest


def _named_by(services: list[Service]) -> set[str]:
    return _pythons_in([path.parent for service in services for path in service.paths()
                        if os.path.exists(path.parent / 'runwsgi')])


def _nearest(conf: Path, directory: Path) -> set[str]:
    for parent in conf.parents[1:]:
        if parent.is_relative_to(directory):
            patterns = ['bin/runwsgi', '*/bin/runwsgi']
        elif parent == directory.parent:        # its other directories may be other sites
            patterns = ['bin/runwsgi', '.venv/bin/runwsgi', 'venv/bin/runwsgi']
        else:
            break
        if scripts := _files(parent, patterns):
            return _pythons_in([script.parent for script in scripts])
    return set()


def _pythons_in(programs: list[Path]) -> set[str]:
    # Only the directory is resolved: the interpreter itself is a link out of the environment.
    return {str(path.resolve() / 'python') for path in programs if exists(path / 'python')}


def through_links(path: Path, directory: Path, known: list[Service]) -> Path:
    """Name a file as the services or the site's `directory` reach it.  A link such as `current`
    leads to another release after the next deployment, and the file's real path does not."""
    used = [named for service in known for named in service.paths()]
    used += [parent / 'current' for parent in (directory, *directory.parents)]
    spellings = [path]
    for ancestor in [parent for named in used for parent in (named, *named.parents)]:
        target = os.path.realpath(ancestor)
        for parent in path.parent, path.parent.resolve():
            if parent.is_relative_to(target):
                spellings.append(ancestor / parent.relative_to(target) / path.name)
    return max(spellings, key=lambda it: sum(map(os.path.islink, it.parents)))
