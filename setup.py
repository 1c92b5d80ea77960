"""Add to pyproject.toml what must be computed: the description and the build directory."""
import re
from pathlib import Path
from tempfile import TemporaryDirectory

from setuptools import setup


def description() -> str:
    """Return README's introduction for a package page, where links to files would break."""
    text = Path('README').read_text(encoding='utf-8')
    text = re.split(r'\n.+\n-{3,}\n', text)[0]
    text = re.sub(r'\.\. image::.*\n( +.*\n)*\n', '', text)
    text = re.sub(r'`(\S+) <\1>`__', r'``\1``', text)
    text = re.sub(r'`([^`<]+) <([^:>]+)>`__', r'\1 (``\2``)', text)
    return text + '\nThe source distribution has these files, the Makefile and the whole manual.\n'


# setuptools installs everything in ./build/lib, even files of another release built in the same
# checkout.  After an upgrade or a downgrade, those could shadow this release's modules.
with TemporaryDirectory(prefix='neo-build-') as directory:
    setup(long_description=description(),
          long_description_content_type='text/x-rst',
          options={'build': {'build_base': directory}})
