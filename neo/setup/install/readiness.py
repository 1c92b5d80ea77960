"""Asks the server of this machine whether a rolling update may go on, and about its backup."""
import time
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException

from ...configuration.conf_syntax import UsageError, one_line
from ...local import control
from ..variables import Variables
from .services import Service

NO_ANSWER = 'its status page does not answer'
ANSWER_TIMEOUT = 5.0            # seconds
START_TIMEOUT = 120.0
FAILOVER = 20.0
BACKUP_TIMEOUT = 120.0          # after a crash, the server first watches the backup for a minute
BACKUP_RETRY = 40.0             # in which a server tries its backup again
JOINING = 20.0                  # in which a site of one server adds a new one by itself
CATCH_UP_TIMEOUT = 3600.0
PAUSE = .5                      # seconds between two questions
REPORT_EVERY = 10.0


def why_not_up_to_date(variables: Variables) -> str | None:
    host, port = variables.status_page
    try:
        with closing(HTTPConnection(host, port, timeout=ANSWER_TIMEOUT)) as connection:
            connection.request('GET', '/up-to-date')
            response = connection.getresponse()
            text = response.read().decode(errors='replace')
    except (OSError, HTTPException):
        return NO_ANSWER
    if response.status == HTTPStatus.OK:
        return None
    return one_line(text)


def is_up_to_date_soon(variables: Variables) -> bool:
    """During a failover, as after an interrupted deploy, no server is up to date."""
    deadline = time.monotonic() + FAILOVER
    while why_not_up_to_date(variables):
        if time.monotonic() > deadline:
            return False
        time.sleep(PAUSE)
    return True


def await_start(variables: Variables, service: Service) -> None:
    """Wait until the server answers at all.  Raises UsageError."""
    deadline = time.monotonic() + START_TIMEOUT
    while why_not_up_to_date(variables) == NO_ANSWER:
        if not service.is_running() or time.monotonic() > deadline:
            raise UsageError('the server does not start. It last logged "%s"; see `%s`'
                             % (service.last_message(), service.log_command))
        time.sleep(PAUSE)


def await_up_to_date(variables: Variables, timeout: float | None) -> None:
    """Raises UsageError."""
    timeout = timeout or CATCH_UP_TIMEOUT
    began = reported = time.monotonic()
    while why := why_not_up_to_date(variables):
        now = time.monotonic()
        if now > began + timeout:
            raise UsageError('the server is not up to date after %g s: %s. Repeat this command to'
                             ' wait longer' % (timeout, why))
        if now > reported + REPORT_EVERY:
            print('waiting: ' + why, flush=True)
            reported = now
        time.sleep(PAUSE)


def await_backup(directory: str, timeout: float | None) -> None:
    """Raises UsageError unless the server can write its backup.  It runs without that too."""
    began = time.monotonic()
    # The previous release does not say.
    while outcome := control.ask(directory, control.DESCRIBE, START_TIMEOUT).get('backup_outcome'):
        waited = time.monotonic() - began
        if outcome['failure']:
            if waited > min(timeout or BACKUP_RETRY, BACKUP_RETRY):
                raise UsageError('the server is running, but its backup fails: '
                                 + one_line(outcome['failure']))
        elif not outcome['is_pending']:
            return
        elif not outcome['has_joined'] and waited > min(timeout or JOINING, JOINING):
            print('the server has not been added to the site yet, so its backup is not checked.'
                  ' The next deploy checks it')
            return
        elif waited > (timeout or BACKUP_TIMEOUT):
            raise UsageError('the server is running, but has not begun its backup: see its log')
        time.sleep(PAUSE)
