"""Databases of MariaDB for tests: one private server for each process that runs tests, and each
set of options, started when it is needed for the first time."""
import atexit
import os
from functools import cache

from .servers.mariadb import MariaDB

# With NEO_TEST_DATABASE=mysql, clusters of tests keep all their data there.
EVERYTHING = os.environ.get('NEO_TEST_DATABASE') == 'mysql'


@cache
def server(*options):
    mariadb = MariaDB(*options)
    atexit.register(mariadb.close)
    return mariadb.__enter__()
