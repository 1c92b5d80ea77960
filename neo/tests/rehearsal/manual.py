"""Extracts commands from README and the manual."""
import re
import textwrap
from collections.abc import Callable

from .cache import Failure

HEADING = re.compile(r'^#+ (.+)$|^(\w.*)\n[=-]{3,}$', re.M)
FENCED = r'^ *```(?P<language>\w*).*\n(?P<fenced>(?s:.*?))^ *```$'
INDENTED = r'(?<!code:: diff\n\n)(?<=\n\n)(?P<indented>(?: {4,}\S.*\n)+)'
BLOCK = re.compile(FENCED + '|' + INDENTED, re.M)
# The pages whose blocks must all be run.
RECOVERY = 'backups', 'emergencies', 'investigate', 'lost-machine'
PROMPT = re.compile(r'\w+\$ ')


class Manual:
    """`read` returns the text of a file in the repository. A page is `README`, `UPGRADE`, or a
    name such as `install` for docs/install.md. Headings are given in full."""

    def __init__(self, read: Callable[[str], str]) -> None:
        self._read = read
        self.used: set[tuple[str, str, int]] = set()

    def sections(self, page: str) -> dict[str, str]:
        text = self._read(page if page in ('README', 'UPGRADE') else 'docs/%s.md' % page)
        fences = [range(*found.span()) for found in re.finditer(FENCED, text, re.M)]
        headings = [found for found in HEADING.finditer(text)
                    if not any(found.start() in fence for fence in fences)]
        ends = [found.start() for found in headings[1:]] + [len(text)]
        return {found[1] or found[2]: text[found.end():end] for found, end in zip(headings, ends)}

    def section(self, page: str, heading: str) -> str:
        sections = self.sections(page)
        if heading not in sections:
            raise Failure('the page %s has no section "%s"' % (page, heading))
        return sections[heading]

    def scripts(self, page: str, heading: str) -> list[str]:
        """Return the text of each code block, except for blocks in other languages."""
        return [textwrap.dedent(found['fenced'] or found['indented'])
                for found in BLOCK.finditer(self.section(page, heading))
                if found['language'] in (None, 'sh')]

    def listing(self, page: str, heading: str, language: str) -> str:
        """Return the text of the first code block in this language."""
        for found in BLOCK.finditer(self.section(page, heading)):
            if found['language'] == language:
                return textwrap.dedent(found['fenced'])
        raise Failure('"%s" of the page %s has no %s' % (heading, page, language))

    def blocks(self, page: str, heading: str) -> list[list[str]]:
        """Return the commands of each of these blocks."""
        return [_commands(script) for script in self.scripts(page, heading)]

    def block(self, page: str, heading: str, number: int = 0) -> list[str]:
        blocks = self.blocks(page, heading)
        if number >= len(blocks):
            raise Failure('"%s" of the page %s has only %d blocks' % (heading, page, len(blocks)))
        self.used.add((page, heading, number))
        return blocks[number]

    def script(self, page: str, heading: str, number: int = 0) -> str:
        """Return the text of a block, as it is pasted or saved."""
        self.block(page, heading, number)
        return self.scripts(page, heading)[number]

    def quoted(self, page: str, heading: str, start: str) -> str:
        """Return the first command that begins with `start`, among those in the running text."""
        prose = BLOCK.sub('', self.section(page, heading))
        for span in re.findall(r'`+([^`]+)`+', prose):
            command = ' '.join(span.split())
            if command.startswith(start):
                return command
        raise Failure('"%s" of the page %s does not mention `%s`' % (heading, page, start))

    def unused(self, page: str, before: str) -> list[str]:
        """Return the headings above `before` that have a block which nobody has asked for."""
        headings = list(self.sections(page))
        return [heading for heading in headings[:headings.index(before)]
                if any((page, heading, number) not in self.used
                       for number in range(len(self.blocks(page, heading))))]

    def expect_used(self, is_meant: Callable[[str], object]) -> None:
        """Raise Failure unless the part has run each block of RECOVERY whose text `is_meant`."""
        forgotten = ['"%s" of %s, block %d' % (heading, page, number)
                     for page in RECOVERY for heading in self.sections(page)
                     for number, script in enumerate(self.scripts(page, heading))
                     if is_meant(script) and (page, heading, number) not in self.used]
        if forgotten:
            raise Failure('the part has not run ' + '; '.join(forgotten))


def is_for_container(script: str) -> bool:
    return bool(re.search('docker|STACK', script))


def for_installation(command: str) -> str:
    """Make the changes that the guide's first page lists."""
    command = re.sub('docker exec (-it )?NEO ', '', command)
    return re.sub(r'\b1000\b', 'neo', command).replace('STACK', 'main')


def sides(diff: str) -> tuple[str, str]:
    """Return the text before a diff, and the text after it."""
    lines = diff.splitlines(keepends=True)
    return (''.join(line[1:] for line in lines if not line.startswith('+')),
            ''.join(line[1:] for line in lines if not line.startswith('-')))


def _commands(block: str) -> list[str]:
    """Join continued lines, and split after a final `&&`: the caller stops at a failure anyway.
    In a transcript, only the lines with a prompt are commands."""
    lines = re.sub(r'\s*\\\n\s*', ' ', block).replace(' &&\n', '\n').splitlines()
    if any(map(PROMPT.match, lines)):
        lines = [PROMPT.sub('', line, count=1) for line in lines if PROMPT.match(line)]
    return [re.sub(r'\s{2,}# .*', '', line) for line in lines
            if line.strip() and not line.startswith('#')]
