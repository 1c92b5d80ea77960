"""A server's weekly check of its backup."""
import json
import os
from contextlib import suppress

import pytest

from ..daemons import wait_for
from .servers import lost_site

pytestmark = pytest.mark.release


def test_each_line_of_a_json_log_is_json(new_server, backup):
    server = lost_site(new_server, backup, LOG_FORMAT='json')
    os.utime(server.directory / 'last-backup-check', (0, 0))
    server.start().wait_log('equals cluster main')
    server.stop()
    assert all(json.loads(line)['message'] for line in server.log().splitlines())


def test_a_check_that_was_killed_does_not_count_as_done(new_server, backup):
    server = lost_site(new_server, backup)
    stamp = server.directory / 'last-backup-check'
    os.utime(stamp, (0, 0))
    server.start()

    def kill():
        with suppress(StopIteration, OSError):
            server.signal('neobackup-check')
            return True
    wait_for(kill, 'the check', interval=.01)
    server.wait_log('it runs again in an hour')
    assert not stamp.stat().st_mtime
