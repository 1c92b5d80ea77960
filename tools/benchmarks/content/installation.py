"""Plone's virtual environment, for tools/plone-test and tools/bench.

It is `.venv-plone`, or the directory that NEO_PLONE_VENV names.  Generated sites are kept in it,
since they belong to its version of Plone.
"""
import os
import subprocess
import sys
import tomllib
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
VENV = Path(os.environ.get('NEO_PLONE_VENV') or ROOT / '.venv-plone').absolute()
PYTHON = VENV / 'bin' / 'python'
INSTALLED = VENV / '.installed'
# One of its parts asks for an alpha release, which makes pip take the newest of these.
PACKAGES = ('Plone', 'Zope[wsgi]', 'plone.app.layout<7a0', 'ZEO', 'uvloop', 'RelStorage',
            'psycopg2-binary')


def install() -> None:
    """Install Plone and NEO, unless that was done with the current requirements."""
    project = tomllib.loads((ROOT / 'pyproject.toml').read_text())['project']
    requirements = '\n'.join([*PACKAGES, *project['dependencies']])
    if INSTALLED.exists() and INSTALLED.read_text() == requirements:
        return
    print('installing Plone in %s' % VENV, file=sys.stderr)
    # Builds of Python differ in speed, so Plone gets the one that the benchmarks report.
    subprocess.run([ROOT / 'tools' / 'make-venv', VENV], check=True,
                   env={**os.environ, 'PYTHON': sys.executable})
    subprocess.run([PYTHON, '-m', 'pip', 'install', '--quiet', '--disable-pip-version-check',
                    *PACKAGES, '--editable', ROOT], check=True)
    INSTALLED.write_text(requirements)
