"""The files that stand on pages of the manual: tests write and run them as they are there."""
import re
from pathlib import Path

DOCS = Path(__file__).parents[2] / 'docs'
README = DOCS.parent / 'README'


def text(name: str) -> str:
    """The page docs/`name`."""
    return (DOCS / name).read_text()


def links(page: Path) -> list[str]:
    """Those that lead to other files, or to headings of this one."""
    text = re.sub(r'^```.*?^```|``.*?``', '', page.read_text(), flags=re.S | re.M)
    found = re.findall(r'(?: <(?=\S+>`__)|image:: )([^>\s]+)' if page == README
                       else r'\]\(([^)\s]+)\)', text)
    return [link for link in found if '://' not in link]


def files(name: str) -> dict[str, str]:
    """What each begins with, behind the #, and its text: the path, for those that have one."""
    blocks = re.findall(r'^```\w*\n(# ([^\n]*)\n.*?)^```', text(name), re.S | re.M)
    return {path: block for block, path in blocks}


def fields_are_documented(command: str, *results: object) -> None:
    """Assert that the reference names each field of these JSON results."""
    section = text('reference/neoctl-output.md').split('\n### %s\n' % command)[1].split('\n#')[0]
    values = list(results)
    for value in values:
        if isinstance(value, dict):
            for field in value:
                assert '`%s`' % field in section, field
            values += value.values()
        elif isinstance(value, list):
            values += value
