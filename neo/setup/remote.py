"""The part of `neoctl deploy` that runs on a machine: as root, from the wheel in its bundle."""
import json
import os
import sys

from ..cli.confirmation import Declined
from ..configuration.conf_syntax import UsageError
from .bundle import read_bundle
from .install import readiness
from .install.machine import Machine, Request
from .paths import CURRENT
from .system import call, changing_machine, os_error_text

# The jobs.  Each prints nothing but what the operator is to see.
CHECK = 'check'
INSTALL = 'install'
WAIT = 'wait'
BACKUP = 'backup'
STATUS = 'status'
NEED_NOT_WAIT = 3               # an exit status of CHECK


def run(path: str, job: str, request: Request) -> int:
    bundle = read_bundle(path)
    if job == WAIT:
        readiness.await_up_to_date(bundle.variables, request.timeout)
        return 0
    if job == BACKUP:
        readiness.await_backup(bundle.variables.directory, request.timeout)
        return 0
    with changing_machine():
        if job == STATUS:
            print(call(CURRENT + '/bin/neoctl', 'print', 'summary', '--check').stdout, end='')
            return 0
        machine = Machine(bundle, request)
        if job == INSTALL:
            machine.install()
            return 0
        return 0 if machine.must_wait_for_others() else NEED_NOT_WAIT


def main(path: str, job: str, request: str) -> int:
    del os.environ['PYTHONPATH']        # the installed programs must not import the wheel's code
    try:
        return run(path, job, Request(**json.loads(request)))
    except (UsageError, Declined) as error:
        print(error)
    except OSError as error:
        print(os_error_text(error))
    return 1


if __name__ == '__main__':
    sys.exit(main(*sys.argv[1:]))
