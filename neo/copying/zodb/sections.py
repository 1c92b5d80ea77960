"""Finds the sections of a ZConfig file, without its schema and its environment variables."""
from dataclasses import dataclass, field


@dataclass
class Section:
    kind: str
    name: str
    first: int      # the indexes of the lines with its tags
    last: int
    keys: list[tuple[str, str]] = field(default_factory=list)       # with %include
    children: list['Section'] = field(default_factory=list)


def parse(lines: list[str]) -> list[Section]:
    """Return the outermost sections, or raise ValueError."""
    stack = [Section('', '', 0, 0)]
    for index, line in enumerate(map(str.strip, lines)):
        if line.startswith('<'):
            kind, name = _split(line.strip('</>').lower())
            closes = line.startswith('</')
            if not kind or not line.endswith('>') or (closes and kind != stack[-1].kind):
                raise ValueError('line %d has a malformed or unbalanced tag' % (index + 1))
            if not closes:
                section = Section(kind, name, index, index)
                stack[-1].children.append(section)
                stack.append(section)
            if closes or line.endswith('/>'):
                stack.pop().last = index
        elif line and not line.startswith(('#', '%define', '%import')):
            stack[-1].keys.append(_split(line))
    if len(stack) > 1:
        raise ValueError('<%s> is not closed' % stack[-1].kind)
    return stack[0].children


def _split(line: str) -> tuple[str, str]:
    words = line.split(None, 1) + ['', '']
    return words[0].lower(), words[1]
