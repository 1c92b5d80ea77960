"""NEO: a distributed, redundant, transactional storage for ZODB."""
# Nothing in NEO may depend on this file: own_version.py says why.
from .own_version import __version__ as __version__
