"""Switches the main database of a zope.conf to another storage."""
import os
import pwd
import re
from contextlib import suppress
from difflib import unified_diff
from pathlib import Path
from stat import S_IMODE

from ZConfig import ConfigurationError
from ZConfig.substitution import substitute

from ...configuration.conf_syntax import UsageError
from ...copying.zodb.sections import Section, parse
from ..storage_keys import KEPT, WRAPPERS, translate
from ..system import write_file

SECRET = re.compile(r'(dsn|passw|secret|access-key)(\S*\s).*', re.I)
DEFINE = re.compile(r'^[ \t]*%define[ \t]+(\w+)[ \t]+(.*\S)', re.M)
INCLUDE = re.compile(r'^[ \t]*%include\b', re.M)
SUFFIX = '.before-neo'
FROM_ENVIRONMENT = '<NEOStorageFromEnvironment>'
# A request must outlast the 30 s in which the database's container is replaced, and reconnect.
IN_CONTAINER = {'cache-size': '128MB', 'blob-cache-size': '1GB', 'wait-timeout': '60s'}
BLOB_CACHE = 'neo-blobs'
# The packages that define the section types which ZODB does not.
PACKAGES = {'clientstorage': 'ZEO', 'relstorage': 'relstorage', 'pgjsonb': 'zodb_pgjsonb',
            'neostorage': 'neo.client'}


def _expanded(text: str, whole: str) -> str | None:
    """Apply the definitions of a file to a value, or return None if they are not enough."""
    defined: dict[str, str] = {}
    for name, value in DEFINE.findall(whole):
        with suppress(ConfigurationError):              # the text may not need this one
            defined[name.lower()] = substitute(value, defined)
    try:
        return str(substitute(text, defined))
    except ConfigurationError:
        return None


def value_in(key: str, part: str, whole: str) -> str | None:
    """Return the value that a key has in this part of a file, if that is certain."""
    found = re.search(r'^[ \t]*%s[ \t]+(.*\S)' % key, part, re.M | re.I)
    return _expanded(found[1], whole) if found else None


def path_in(key: str, part: str, whole: str) -> str | None:
    """The same for a path, which must be absolute."""
    path = value_in(key, part, whole)
    return path if path and os.path.isabs(path) else None


class ZopeConf:
    """A zope.conf that is to `%include` a file in place of its main storage.  With None for that
    file, it is to take the storage's settings from the environment."""

    def __init__(self, path: str, included: str | None) -> None:
        self.path = os.path.realpath(path)
        self._text = Path(path).read_bytes().decode(errors='surrogateescape')
        self._uses_environment = included is None
        self._line = FROM_ENVIRONMENT if included is None else '%include ' + included
        self._blob_dir: str | None = None           # of the storage that is replaced
        self._lines = self._text.split('\n')
        self._edits: dict[int, list[str]] = {}      # a line's index: the lines that replace it
        try:
            self._databases = [found for found in parse(self._lines) if found.kind == 'zodb_db']
            main = [found for found in self._databases if ('mount-point', '/') in found.keys]
            self.is_switched = any(self._is_new_storage(line) for found in main
                                   for line in self._lines[found.first:found.last])
            if self.is_switched:
                return
            if len(main) != 1 or len(main[0].children) != 1:
                advice = 'omit --zope, and write `%s` in place of the storage' % self._line
                if self._uses_environment:
                    advice = 'edit the file that has one, as docs/containers.md shows'
                raise ValueError('it has no <zodb_db> with a storage section and `mount-point /`: '
                                 + advice)
            self._databases.remove(main[0])
            self._plan(main[0].children[0])
        except ValueError as error:
            raise UsageError('%s was not changed: %s' % (path, error))

    def _is_new_storage(self, line: str) -> bool:
        if self._uses_environment:
            return line.strip().lower().startswith(FROM_ENVIRONMENT.rstrip('>').lower())
        return line.split() == self._line.split()

    def _plan(self, section: Section) -> None:
        """Plan to replace the database inside the wrappers."""
        self._blob_dir = dict(section.keys).get('blob-dir', self._blob_dir)
        bases = [child for child in section.children if child.name != 'changes']
        if section.kind in WRAPPERS and len(bases) == 1:
            if section.kind == 'blobstorage':
                self._remove(section.first, bases[0].first - 1)
                self._remove(bases[0].last + 1, section.last)
            self._plan(bases[0])
            return
        self._storage = section
        new = [self._line]
        keys = dict(section.keys)
        if self._uses_environment and section.kind == 'filestorage':
            # In an image, that is only a default, which the site has never run on.
            keys = {key: value for key, value in keys.items() if key in KEPT}
        keys = translate(section.kind, keys)
        if self._uses_environment:
            new = self._environment_section(keys)
        elif keys:
            new = ['%import neo.setup', '<NEOInstance>', '    ' + self._line,
                   *['    %s %s' % item for item in keys.items()], '</NEOInstance>']
        indentation = self._lines[section.first].partition('<')[0]
        ending = self._lines[section.first].rpartition('>')[2]
        self._remove(section.first, section.last)
        self._edits[section.last] = [indentation + line + ending for line in new]

    def _environment_section(self, kept: dict[str, str]) -> list[str]:
        keys = dict(IN_CONTAINER)
        if self._blob_dir is not None:
            # The blob cache deletes files, and the previous directory may hold originals.
            parent = os.path.dirname(self._blob_dir.rstrip('/'))
            keys['blob-dir'] = os.path.join(parent, BLOB_CACHE)
        keys.update(kept)
        return ['%import neo.client', FROM_ENVIRONMENT,
                '    # Variables such as NEO_CACHE_SIZE override these keys.',
                *['    %s %s' % item for item in keys.items()],
                FROM_ENVIRONMENT.replace('<', '</')]

    def _remove(self, first: int, last: int) -> None:
        for index in range(first, last + 1):
            # These directives also apply to the rest of the file.
            if not self._lines[index].lstrip().startswith(('%define', '%import')):
                self._edits[index] = []

    def _new_lines(self) -> list[str]:
        return [new for index, old in enumerate(self._lines)
                for new in self._edits.get(index, [old])]

    def difference(self) -> str:
        """Return the lines that the switch removes and adds, without comments and passwords."""
        changed = [SECRET.sub(r'\1\2...', line.rstrip())
                   for line in unified_diff(self._lines, self._new_lines())
                   if re.match(r'[-+]\s*[\w<%]', line)]
        return '\n'.join(changed).encode(errors='replace').decode()

    def other_databases(self) -> list[str]:
        return [found.name for found in self._databases if found.name != 'temporary']

    def notes(self) -> list[str]:
        """Return what the switch cannot carry over."""
        notes = ['the database %s stays outside the cluster and its backups: see "Several databases'
                 ' in one transaction" in docs/applications.md' % name
                 for name in self.other_databases()]
        if self.uses_zeo():
            notes.append("the ZEO server's configuration was not read: if it has `pack-gc false`,"
                         ' `read-only true` or a wrapper such as <zlibstorage>, Zope now needs it')
        if self._storage.kind in ('relstorage', 'pgjsonb'):
            notes.append('NEO always keeps old revisions, until a pack removes them')
        return notes

    def _path(self, key: str, text: str) -> str | None:
        return path_in(key, text, self._text)

    def expanded(self, value: str) -> str:
        return _expanded(value, self._text) or value

    def storage_keys(self) -> list[tuple[str, str]]:
        return self._storage.keys

    def includes_files(self) -> bool:
        """Return whether the file includes others, which may define more databases."""
        return bool(INCLUDE.search(self._text))

    def uses_zeo(self) -> bool:
        return self._storage.kind in ('zeoclient', 'clientstorage')

    def user(self) -> str:
        """Return the owner of the directory that Zope writes to."""
        home = self._path('instancehome', self._text)
        places = self._path('clienthome', self._text), home and home + '/var', self.path
        owner = os.stat(next(place for place in places if place and os.path.exists(place))).st_uid
        try:
            return pwd.getpwuid(owner).pw_name
        except KeyError:
            raise UsageError('the owner of the Zope instance has no name: give one with --user')

    def present_database(self) -> str | None:
        """Name the database that Zope uses now, or return None if that has never been created."""
        path = self.database_file()
        if path is None:
            return 'the <%s>' % self._storage.kind
        return path if os.path.exists(path) else None

    def _storage_lines(self) -> list[str]:
        return self._lines[self._storage.first:self._storage.last + 1]

    def database_file(self) -> str | None:
        """Return the path of Zope's FileStorage, if it has one and that path is certain."""
        if self._storage.kind != 'filestorage':
            return None
        return self._path('path', '\n'.join(self._storage_lines()))

    def server_section(self) -> str | None:
        """Return a configuration with only Zope's storage and the definitions that it uses.  Return
        None for a FileStorage, and if it depends on environment variables: Zope has its own."""
        if self._storage.kind == 'filestorage':
            return None
        lines = [line for line in self._storage_lines() if not line.lstrip().startswith('#')]
        text = '\n'.join(lines) + '\n'
        before = '\n'.join(self._lines[:self._storage.first])
        for name, value in reversed(DEFINE.findall(before)):
            if re.search(r'\$\{?%s\b' % name, text, re.I):
                text = '%%define %s %s\n%s' % (name, value, text)
        if '$(' in text:
            return None
        if package := PACKAGES.get(self._storage.kind):
            return '%%import %s\n%s' % (package, text)
        return text

    def switch(self) -> None:
        found = os.stat(self.path)
        mode = S_IMODE(found.st_mode)
        group = found.st_gid
        # `chown -R plone` leaves root's group, which that user cannot give to a new file.
        is_allowed = not os.geteuid() or group in (os.getegid(), *os.getgroups())
        if not is_allowed and mode >> 3 & 0o7 == mode & 0o7:
            group = -1                  # it has only the rights that everybody has
        new = '\n'.join(self._new_lines())
        for path, text in (self.previous(), self._text), (self.path, new):
            write_file(path, text.encode(errors='surrogateescape'), mode, (found.st_uid, group))

    def previous(self) -> str:
        """Return a name for the present version that overwrites no other version."""
        path, data = self.path + SUFFIX, self._text.encode(errors='surrogateescape')
        while os.path.lexists(path) and Path(path).read_bytes() != data:
            path += '~'
        return path
