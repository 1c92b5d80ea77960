"""The guide stays complete, and the manual's blocks are safe to paste."""
import re

import pytest

from .pages import DOCS, links, text
from .rehearsal.manual import Manual

GUIDE = ['try-it.md', 'replace-relstorage.md', 'replace-zeo.md', 'alerts.md', 'backups.md',
         'investigate.md', 'upgrades.md', 'emergencies.md', 'lost-machine.md', 'growing.md']
MAX_WORDS_BEFORE_COMMAND = 40
DESTRUCTIVE = re.compile(r'\b(mv|rm|DROP|drop|truncate|pack|restore|uninstall)\s'
                         r'|--(delete|withdraw-ca|remove|reset|refresh)\b')
# A transcript, which is typed line by line, or the indented text of a list.
NOT_PASTED = re.compile(r'^\w*\$ |`', re.M)


def test_the_index_lists_the_guide_in_order() -> None:
    section = text('README.md').partition('## The guide')[2].partition('\n#')[0]
    assert re.findall(r'\]\((.*?)\)', section) == GUIDE


@pytest.mark.parametrize('name', GUIDE[:-1])
def test_the_guide_sends_the_reader_nowhere_else(name: str) -> None:
    way_out = text(name).partition('\n## Other sites\n')[2]
    outside = [link for link in links(DOCS / name)
               if link.partition('#')[0] not in ['', 'README.md', *GUIDE]
               and '(%s)' % link not in way_out]
    assert outside == []


@pytest.mark.parametrize('name', sorted(set(GUIDE) - {'growing.md', 'replace-zeo.md'}))
def test_a_page_opens_with_its_command(name: str) -> None:
    assert len(text(name).partition('```')[0].split()) <= MAX_WORDS_BEFORE_COMMAND


@pytest.mark.parametrize('page', sorted(path.stem for path in DOCS.glob('*.md')
                                        if path.stem not in ('README', 'replace-zeo', 'way-back')))
def test_a_destructive_block_stops_at_a_failure(page: str) -> None:
    """The rehearsal pastes the blocks of replace-zeo.md and way-back.md."""
    manual = Manual(lambda name: (DOCS.parent / name).read_text())
    for heading in manual.sections(page):
        for script in manual.scripts(page, heading):
            if not DESTRUCTIVE.search(script) or NOT_PASTED.search(script):
                continue
            lines = [line for line in script.splitlines() if not line.startswith('#')]
            assert all(line.endswith((' &&', '\\')) for line in lines[:-1]), script
            assert not re.search(r'\bexit\b|set -e', script), script


def test_no_values_for_plones_charts_remove_the_old_database() -> None:
    """Helm deletes a site's PostgreSQL, and then its volumes, once these keys say it is unused."""
    values = text('kubernetes.md').partition('\n### Prepare Plone')[2].partition('\n### ')[0]
    assert 'NEO_MASTERS' in values
    assert not re.search(r'^(postgresql|storage):', values, re.M)
