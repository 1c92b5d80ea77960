"""Reads configuration files, tolerating what editors save and people write."""
import io
import re
from codecs import BOM_UTF8, BOM_UTF16_BE, BOM_UTF16_LE, BOM_UTF32_BE, BOM_UTF32_LE
from collections.abc import Collection
from configparser import (ConfigParser, DuplicateOptionError, DuplicateSectionError,
                          MissingSectionHeaderError, ParsingError)
from difflib import get_close_matches

from ..cluster.formatting import printable
from ..cluster.quotes_and_comments import plain

# The UTF-32 byte order marks begin with the UTF-16 ones.
MARKS = ((BOM_UTF8, 'utf-8-sig'), (BOM_UTF32_LE, 'utf-32'), (BOM_UTF32_BE, 'utf-32'),
         (BOM_UTF16_LE, 'utf-16'), (BOM_UTF16_BE, 'utf-16'))


class UsageError(Exception):
    """The operator's request is invalid; the one-line message says why."""


def one_line(text: object) -> str:
    """Return the text as one printable line, without any database password."""
    return printable(re.sub(r'(?<=\w):[^@\s]*@', '@', ' '.join(str(text).split())))


# -- the text ---------------------------------------------------------------------------------
def decoded(file: str, data: bytes) -> str:
    """Decode a file in UTF-8 or UTF-16.  Comments may be in other encodings."""
    encoding = next((encoding for mark, encoding in MARKS if data.startswith(mark)), None)
    if encoding is None and b'\0' in data[:2]:          # the first character is ASCII
        encoding = 'utf-16-be' if data[0] == 0 else 'utf-16-le'
    try:
        return data.decode(encoding or 'utf-8')
    except UnicodeDecodeError as e:
        if encoding is not None:
            raise UsageError('%s: not a text file, or damaged: %s' % (file, e))
    for number, line in enumerate(data.splitlines(), 1):
        if not line.lstrip().startswith((b'#', b';')):
            try:
                line.decode()
            except UnicodeDecodeError as e:
                raise UsageError(
                    '%s: line %d has a character that is not UTF-8 (%s if it is Latin-1): save the'
                    ' file as UTF-8' % (file, number, chr(line[e.start])))
    return data.decode(errors='replace')


class _Parser(ConfigParser):

    def __init__(self) -> None:
        super().__init__(interpolation=None)

    def optionxform(self, optionstr: str) -> str:
        return optionstr.lower().replace('_', '-')


def _parsed(file: str) -> ConfigParser:
    config = _Parser()
    try:
        with open(file, 'rb') as stream:
            text = decoded(file, stream.read())
        config.read_file(io.StringIO(text, newline=None), source=file)
    except OSError as e:
        raise UsageError('%s: %s' % (file, e.strerror or e))
    except MissingSectionHeaderError as e:
        raise UsageError('%s: line %d is before the first section: put [DEFAULT] or another section'
                         ' header above it' % (file, e.lineno))
    except ParsingError as e:
        raise UsageError('%s: line %d is not of the form "key = value"' % (file, e.errors[0][0]))
    except DuplicateOptionError as e:
        raise UsageError('%s: line %s: [%s] sets %s twice' % (file, e.lineno, e.section, e.option))
    except DuplicateSectionError as e:
        raise UsageError('%s: line %s: [%s] appears twice' % (file, e.lineno, e.section))
    return config


# -- sections -----------------------------------------------------------------------------------
def read_section(file: str, section: str | None, default_section: str, known: Collection[str],
                 anywhere: Collection[str] = ()) -> tuple[dict[str, str], str, Collection[str]]:
    """Return `(the section's values over [DEFAULT], its name, its own keys)`.  The section may
    contain only `known` keys; [DEFAULT] may contain those of any daemon (`anywhere`)."""
    config = _parsed(file)
    defaults = dict(config.defaults())
    _check_keys(file, 'DEFAULT', defaults, anywhere or known)
    for written in config.sections():
        for name in 'DEFAULT', default_section:
            if written not in (section, name) and plain(written).casefold() == name.casefold():
                raise UsageError('%s: write [%s] as [%s]' % (file, written, name))
    if section is None and not config.has_section(default_section):
        others = [name for name in config.sections() if name.startswith(default_section)]
        if others:
            raise UsageError('%s: there is no section [%s]: choose one with --section: %s'
                             % (file, default_section, ', '.join(others)))
        return defaults, default_section, ()
    section = section or default_section
    if not config.has_section(section):
        raise UsageError('%s: there is no section [%s]; available sections: %s'
                         % (file, section, ', '.join(config.sections()) or 'none'))
    config[config.default_section].clear()
    own = dict(config[section])
    _check_keys(file, section, [key for key in own if own[key] != defaults.get(key)], known)
    return {**defaults, **own}, section, own


def _check_keys(file: str, section: str, keys: Collection[str], known: Collection[str]) -> None:
    for key in keys:
        if key not in known:
            close = get_close_matches(key, known, 1)
            raise UsageError('%s: [%s] has the unknown key %r%s' % (
                file, section, key, ''.join([': did you mean %s?' % name for name in close])))
