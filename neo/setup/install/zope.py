"""Switches the main database of a zope.conf to another storage."""
import os
import pwd
import re
from pathlib import Path
from stat import S_IMODE

from ZConfig import ConfigurationError
from ZConfig.substitution import substitute

from ...configuration.conf_syntax import UsageError
from ..changes import write_file

FLAGS = re.S | re.M | re.I
DATABASE = re.compile(r'^[ \t]*<zodb_db\b.*?^[ \t]*</zodb_db>', FLAGS)
# Wrappers such as <zlibstorage> stay around it.
STORAGE = re.compile(r'^([ \t]*)<(blobstorage|filestorage|zeoclient|relstorage|neostorage)\b'
                     r'.*?^[ \t]*</\2>', FLAGS)
DEFINE = re.compile(r'^[ \t]*%define[ \t]+(\w+)[ \t]+(.*\S)', re.M)
SUFFIX = '.before-neo'


class ZopeConf:
    """A zope.conf that is to `%include` a file in place of its main storage."""

    def __init__(self, path: str, included: str) -> None:
        self.path = os.path.realpath(path)
        self._text = Path(path).read_bytes().decode(errors='surrogateescape')
        self._line = '%include ' + included
        main = [section for section in DATABASE.finditer(self._text)
                if re.search(r'^\s*mount-point\s+/\s*$', section[0], re.M)]
        self.is_switched = any(line.split() == self._line.split()
                               for section in main for line in section[0].splitlines())
        self._storage = STORAGE.search(self._text, *main[0].span()) if len(main) == 1 else None
        if self._storage is None and not self.is_switched:
            raise UsageError('%s has no <zodb_db> with a storage section and `mount-point /`: omit'
                             ' --zope, and write `%s` in place of the storage' % (path, self._line))

    def _path(self, key: str, text: str) -> str | None:
        """Return the absolute path that a key has in this part of the file, if that is certain."""
        found = re.search(r'^[ \t]*%s[ \t]+(.*\S)' % key, text, re.M)
        defined: dict[str, str] = {}
        try:
            for name, value in DEFINE.findall(self._text):
                defined[name.lower()] = substitute(value, defined)
            path: str = substitute(found[1], defined) if found else ''
        except ConfigurationError:
            return None
        return path if os.path.isabs(path) else None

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
        assert self._storage is not None
        path = self._path('path', self._storage[0])
        if path is None:
            return 'the <%s>' % self._storage[2]
        return path if os.path.exists(path) else None

    def switch(self) -> None:
        assert self._storage is not None
        found, (start, end) = os.stat(self.path), self._storage.span()
        new = self._text[:start] + self._storage[1] + self._line + self._text[end:]
        for path, text in (self.previous(), self._text), (self.path, new):
            write_file(path, text.encode(errors='surrogateescape'), S_IMODE(found.st_mode),
                       (found.st_uid, found.st_gid))

    def previous(self) -> str:
        """Return a name for the present version that overwrites no other version."""
        path, data = self.path + SUFFIX, self._text.encode(errors='surrogateescape')
        while os.path.lexists(path) and Path(path).read_bytes() != data:
            path += '~'
        return path
