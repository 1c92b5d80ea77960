"""The environment variables of a service, as systemd and supervisor write them.

Their values may be secrets, so no message may contain them.
"""
import glob
import os
import re
import shlex
from collections.abc import Iterable, Mapping
from contextlib import suppress
from pathlib import Path

NAME = re.compile(r'[A-Za-z_]\w*')
QUOTED = r'''"((?:\\.|[^"\\])*)"|'([^']*)\''''
# A line of an EnvironmentFile.  A quoted value may have several lines.
ASSIGNMENT = re.compile(r'(?ms)^[ \t]*(\w+)[ \t]*=[ \t]*(?:%s|((?:\\.|[^\n\\])*))' % QUOTED)
# Hiding shorter texts would garble a message.
SHORTEST_VALUE = 4
SHORTEST_PART = 6


def of_unit(root: Path, assignments: list[str], files: list[str]) -> dict[str, str]:
    """Take the values of a unit's Environment and EnvironmentFile: see systemd.exec(5)."""
    pairs = []
    for line in _after_reset(assignments):
        with suppress(ValueError):      # systemd ignores such a line too
            for word in shlex.split(line.replace('%%', '%')):
                name, _, value = word.partition('=')
                pairs.append((name, value))
    for pattern in _after_reset(files):
        paths = glob.glob(glob.escape(str(root)) + pattern.lstrip('-'))
        for path in sorted(filter(os.path.isfile, paths)):      # a pipe would block
            with suppress(OSError):
                pairs += _of_file(Path(path).read_text(errors='surrogateescape'))
    return _valid(pairs)


def _after_reset(values: list[str]) -> list[str]:
    """An empty value removes the earlier ones."""
    while '' in values:
        values = values[values.index('') + 1:]
    return values


def _of_file(text: str) -> list[tuple[str, str]]:
    pairs = []
    for name, double, single, bare in ASSIGNMENT.findall(text):
        value = re.sub(r'\\\n|\\(["\\`$])', r'\1', double) + single
        value += re.sub(r'\\\n|\\(.)', r'\1', bare.strip())
        pairs.append((name, value))
    return pairs


def of_supervisor(written: str, inherited: Mapping[str, str], program: str) -> dict[str, str]:
    """Add the value of an option `environment` to the inherited variables.  Those with which
    supervisord itself was started are unknown, and count as empty."""
    known = {'ENV_' + name: value for name, value in inherited.items()}
    known.update(program_name=program, group_name=program, process_num='0')

    def expanded(found: re.Match[str]) -> str:
        return known.get(found[1], '') if found[1] else '%'

    pairs = list(inherited.items())
    pattern = r'''(\w+)\s*=\s*(?:"([^"]*)"|'([^']*)'|([^,\s]*))'''
    for name, *forms in re.findall(pattern, written):
        pairs.append((name, re.sub(r'%%|%\((\w+)\)\d*[sd]', expanded, ''.join(forms))))
    return _valid(pairs)


def _valid(pairs: Iterable[tuple[str, str]]) -> dict[str, str]:
    return {name: value for name, value in pairs if NAME.fullmatch(name) and '\0' not in value}


def hidden(text: str, variables: Mapping[str, str]) -> str:
    """Put `$NAME` in the place of each value, and of its parts, such as the password of a URL."""
    names = {}
    for name, value in variables.items():
        forms = [value, repr(value)[1:-1]]
        if not value.startswith('/'):   # the words of a path are in many messages
            forms += re.findall(r'[^\s:@/,;=&?]{%d,}' % SHORTEST_PART, value)
        names.update({form: name for form in forms if len(form) >= SHORTEST_VALUE})
    if not names:
        return text
    pattern = '|'.join(map(re.escape, sorted(names, key=len, reverse=True)))
    return re.sub(pattern, lambda found: '$' + names[found[0]], text)
