"""The place for temporary files that outlive the test that makes them."""
import tempfile

# Read now: ZODB's suites point `tempfile` to a directory that they delete after each test.
TEMPORARY = tempfile.gettempdir()
