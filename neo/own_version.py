"""NEO's version.  Import it from here, not from `neo`.

An unrelated package on PyPI is also named `neo`.  Installing it overwrites our `__init__.py`, and
uninstalling it deletes that file.  Some of its releases also have a `version.py`.
"""
__version__ = '3.0.dev0'
