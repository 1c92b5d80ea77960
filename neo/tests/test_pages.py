"""What the manual says of other files is true: links, commands, messages, errors."""
import ast
import re
import runpy
import shlex
from collections.abc import Iterator
from pathlib import Path

import pytest
from ZODB import POSException

from ..client import exception
from ..configuration.options import DAEMONS, parser_of
from ..scripts import neobackup, neoctl, neomigrate, neosimple
from .pages import DOCS, README, links, text
from .rehearsal.manual import Manual

PAGES = [README, *sorted(DOCS.rglob('*.md'))]
MANUAL = sorted(DOCS.glob('*.md'))
MENTION = re.compile(r'(?:"([A-Z][^"]+)" in )?(docs/[\w/-]+\.md)(?:#([\w-]+))?(?:, "([^"]+)")?')
# A page and a heading of this release, then perhaps a block number or the start of a command.
REHEARSED = re.compile(r"(?:(?:\.follow|\.paste_block|lab\.manual\.\w+)\([^()]*?|^[A-Z_]+ = )"
                       r"'(README|[a-z][\w-]*)',\s+(?:before=)?'([A-Z\d][^']*)'"
                       r"(?:,\s+(?:(\d)|'([^']+)'))?", re.M)
RELEASE = re.compile(r'\b(?:NEO|release|version|since|before|until|in)\s2\.\d\b'
                     r'(?!\.\d|\s(?:m?s|[KMGT]i?B|times|seconds|minutes|hours)\b)', re.I)


def anchors(page: Path) -> set[str]:
    """What headings are called in links, as GitHub and GitLab have it."""
    headings = re.findall(r'^#+ (.*)', page.read_text(), re.M)
    return {re.sub(r'[^\w\- ]', '', heading.lower()).replace(' ', '-') for heading in headings}


def titles(page: Path) -> set[str]:
    """Return the headings, and the bold words that begin paragraphs or list items."""
    found = re.findall(r'^#+ (.*)|^(?:- )?\*\*(.+?)[.:]?\*\*', page.read_text(), re.M)
    return {heading or bold for heading, bold in found}


@pytest.mark.parametrize('page', PAGES, ids=lambda page: str(page.relative_to(DOCS.parent)))
def test_links(page: Path) -> None:
    for link in links(page):
        name, _, anchor = link.partition('#')
        target = page.parent / name if name else page
        assert target.exists(), link
        assert not anchor or anchor in anchors(target), link


def test_the_readme_and_the_index_lead_to_every_page() -> None:
    assert {'docs/' + page.name for page in MANUAL} <= set(links(README))
    pages = {str(page.relative_to(DOCS)) for page in [*MANUAL, *DOCS.glob('reference/*.md')]}
    assert pages - set(links(DOCS / 'README.md')) == {'README.md'}


def test_the_pages_and_sections_that_the_source_names_exist() -> None:
    root = DOCS.parent
    paths = [root / name for name in ('neo.conf', 'CHANGES', 'TODO', 'TESTS.txt', 'UPGRADE')]
    paths += [path for folder in ('neo', 'deploy', 'tools') for path in (root / folder).rglob('*')
              if path.is_file() and path.suffix != '.pyc']
    missing = []
    for path in paths:
        joined = re.sub(r"'\n *'", '', path.read_text(errors='replace'))
        for before, name, anchor, after in MENTION.findall(re.sub(r'\n[ #]*', ' ', joined)):
            page, heading = root / name, before or after
            if (not page.exists() or heading and heading not in titles(page)
                    or anchor and anchor not in anchors(page)):
                missing.append('%s: %s %s' % (path.relative_to(root), name, heading or anchor))
    assert not missing, '\n'.join(missing)


def test_the_sections_that_the_rehearsal_reads_exist() -> None:
    """The rehearsal would notice too, but it takes long and needs root."""
    manual = Manual(lambda name: (DOCS.parent / name).read_text())
    source = ''.join(path.read_text() for path in Path(__file__).parent.glob('rehearsal/**/*.py'))
    found = REHEARSED.findall(source)
    assert len(found) > 20
    for page, heading, block, command in found:
        manual.section(page, heading)
        if block:
            manual.block(page, heading, int(block))
        if command:
            manual.quoted(page, heading, command)


def test_only_the_upgrade_page_mentions_releases() -> None:
    assert [page.name for page in PAGES if RELEASE.search(page.read_text())] == ['upgrades.md']


# -- commands -------------------------------------------------------------------------------------
PARSERS = {'neoctl': neoctl.parser(), 'neosimple': neosimple.parser(),
           'neobackup': neobackup.parser(),
           'neomigrate': neomigrate.parser(), **{name: parser_of(name, '') for name in DAEMONS}}
TYPED = re.compile(r'(?:^ *(?:\$ )?|`|/|-- )((?:%s) [^`\n]*)' % '|'.join(PARSERS), re.M)
# What stands for something else, and a message that begins like a command.
MEANT = {r'\b(N|ROW)\b': '1', r'\bCOMMAND\b': 'stop', '^neoctl needs .*': 'neoctl stop'}


@pytest.mark.parametrize('page', PAGES, ids=lambda page: str(page.relative_to(DOCS.parent)))
def test_commands_can_be_typed(page: Path, capsys: pytest.CaptureFixture[str]) -> None:
    """All options and arguments of our programs are known.  Some are only mentioned, without what
    they need."""
    joined = re.sub(r'\\\n +', '', re.sub(r'(`[^`\n]+)\n([^`\n]+`)', r'\1 \2', page.read_text()))
    for typed in set(TYPED.findall(joined.replace(' &&\n', '\n'))):
        if re.search(r'[|<>\[]', typed):
            continue                    # how it is written, in general
        for pattern, meant in MEANT.items():
            typed = re.sub(pattern, meant, typed)
        name, *arguments = shlex.split(typed, comments=True)
        try:
            PARSERS[name].parse_args(arguments)
        except SystemExit as end:
            said = capsys.readouterr().err
            assert not end.code or 'the following arguments are required' in said, typed + said


# -- docs/troubleshooting.md --------------------------------------------------------------------
NEO = DOCS.parent / 'neo'
# Applications get a POSKeyError for these.
INSIDE = {'NoObject', 'NoRevision'}


def texts(*folders: str) -> Iterator[str]:
    """All that stands in quotes there."""
    for folder in folders:
        for path in (NEO / folder).rglob('*.py'):
            for node in ast.walk(ast.parse(path.read_text())):
                if isinstance(node, ast.Constant) and isinstance(node.value, str):
                    yield node.value


def test_whatever_is_waited_for_is_explained() -> None:
    """By its first words, without names and numbers."""
    page = text('troubleshooting.md')
    found = {re.split('[:;,(]', said)[0] for said in texts('master', 'client', 'cluster')
             if said.startswith('waiting for ')}
    assert len(found) > 10
    for said in found:
        for part in re.split(r'%#?\w', said):
            assert part.strip() in page, said


def test_all_errors_of_applications_are_explained() -> None:
    names = {name for name, kind in vars(exception).items() if isinstance(kind, type)
             and issubclass(kind, exception.NEOStorageError)} - INSIDE
    for path in (NEO / 'client').rglob('*.py'):
        names |= {name for name in re.findall(r'raise (\w+)\(', path.read_text())
                  if hasattr(POSException, name)}
    errors = text('troubleshooting.md').partition('## Client exceptions')[2]
    assert [name for name in sorted(names) if '`%s`' % name not in errors] == []


def test_the_chart_shows_the_current_figures() -> None:
    chart = runpy.run_path(str(DOCS.parent / 'tools' / 'pictures'))['chart']
    assert (DOCS / 'images' / 'speed.svg').read_text() == '\n'.join(chart()), 'run tools/pictures'
