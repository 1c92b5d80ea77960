"""Add to pyproject.toml what must be computed: the package's page, and the build directory."""
import re
import runpy
import tomllib
from pathlib import Path
from tempfile import TemporaryDirectory

from setuptools import setup

RELATIVE_LINK = re.compile(r'`(?P<title>[^`<]+?)\s+<(?P<path>[^:>]+)>`__(?P<gap> {2,})?')
RELATIVE_IMAGE = re.compile(r'(\.\. image:: )([^:\s]+)$', re.MULTILINE)


def repository_address() -> str:
    """Return the repository's address, or '' while it is unset."""
    settings = tomllib.loads(Path('pyproject.toml').read_text(encoding='utf-8'))
    return settings['tool']['neo']['repository']


def git_revision() -> str:
    """Return the revision to link to: this release's tag, so that its page stays true."""
    version = runpy.run_path('neo/own_version.py')['__version__']
    if '.dev' in version:
        return 'HEAD'
    return 'v' + version


def introduction(readme: str) -> str:
    """Return README's first section, without its pictures and its links to files."""
    text = re.split(r'\n.+\n-{3,}\n', readme)[0]
    text = re.sub(r'\.\. image::.*\n( +.*\n)*\n', '', text)
    text = re.sub(r'`(\S+) <\1>`__', r'``\1``', text)
    text = re.sub(r'`([^`<]+) <([^:>]+)>`__', r'\1 (``\2``)', text)
    return text + '\nThe source distribution has these files, the Makefile and the whole manual.\n'


def with_absolute_links(readme: str, pages: str, pictures: str) -> str:
    """Return README with `pages` before each relative link, and `pictures` before each image."""
    targets = []

    # A longer link would overflow its column in a table.  So the addresses move to the end, as
    # anonymous targets, and a cell is padded to its previous width.
    def move_address(link: re.Match[str]) -> str:
        targets.append('__ %s%s\n' % (pages, link['path']))
        reference = '`%s`__' % link['title']
        if link['gap']:
            return reference.ljust(len(link[0]))
        return reference

    text = RELATIVE_LINK.sub(move_address, readme)
    text = RELATIVE_IMAGE.sub(r'\g<1>%s\2' % pictures, text)
    return text + '\n' + ''.join(targets)


def package_page() -> tuple[str, dict[str, str]]:
    """Return the description and the project's URLs.  An index has no files around README."""
    readme = Path('README').read_text(encoding='utf-8')
    repository = repository_address()
    if not repository:
        return introduction(readme), {}
    revision = git_revision()
    pages = '%s/blob/%s/' % (repository, revision)
    pictures = '%s/raw/%s/' % (repository, revision)
    urls = {
        'Homepage': repository,
        'Documentation': pages + 'docs/README.md',
        'Changelog': pages + 'CHANGES',
        'Source': repository,
        'Issues': repository + '/issues',
    }
    return with_absolute_links(readme, pages, pictures), urls


description, project_urls = package_page()
# setuptools installs everything in ./build/lib, even files of another release built in the same
# checkout.  After an upgrade or a downgrade, those could shadow this release's modules.
with TemporaryDirectory(prefix='neo-build-') as directory:
    setup(long_description=description,
          long_description_content_type='text/x-rst',
          project_urls=project_urls,
          options={'build': {'build_base': directory}})
