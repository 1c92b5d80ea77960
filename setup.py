"""The package is described in pyproject.toml; this file only chooses the build directory."""
from tempfile import TemporaryDirectory

from setuptools import setup

# setuptools installs everything in ./build/lib, even files of another release built in the same
# checkout.  After an upgrade or a downgrade, those could shadow this release's modules.
with TemporaryDirectory(prefix='neo-build-') as directory:
    setup(options={'build': {'build_base': directory}})
