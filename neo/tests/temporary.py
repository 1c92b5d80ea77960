"""The place for temporary files that outlive the test that makes them."""
import os

# Not `tempfile.gettempdir()`: ZODB's suites point it to a directory that they delete after each
# test, and it fails in a process that has no writable directory.
TEMPORARY = os.environ.get('TMPDIR') or '/tmp'
