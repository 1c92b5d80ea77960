"""Runs a command on a schedule, as a systemd timer would: supervisor has no schedules.

    python -m neo.scripts.setup.nightly HH:MM COMMAND…          now and every night, with retries
    python -m neo.scripts.setup.nightly 'Sun HH:MM' COMMAND…    once a week
"""
import signal
import subprocess
import sys
import time
from datetime import datetime, timedelta

from ...local.schedule import next_run
from ...runtime.system.output import program

FIRST_RETRY, LAST_RETRY = 5, 300        # seconds after a failure, doubling


def wait_for(at: str) -> None:
    due = next_run(datetime.now(), at)
    print('next run at %s' % due.astimezone(), flush=True)
    # The clock may be set in the meantime, in either direction.
    while timedelta() < (left := due - datetime.now()) < timedelta(days=8 if ' ' in at else 2):
        time.sleep(min(left.total_seconds(), LAST_RETRY))


def succeeds(command: tuple[str, ...]) -> bool:
    with subprocess.Popen(command) as process:          # on SIGTERM, this waits for the command
        return process.wait() == 0


def run_until_success(command: tuple[str, ...]) -> None:
    pause = FIRST_RETRY
    while not succeeds(command):
        print('the command failed: next attempt in %d s' % pause, flush=True)
        time.sleep(pause)
        pause = min(2 * pause, LAST_RETRY)


@program('nightly')
def main(at: str, *command: str) -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    while True:
        if ' ' not in at:
            run_until_success(command)
        wait_for(at)
        if ' ' in at and not succeeds(command):
            print('the command failed', flush=True)


if __name__ == '__main__':
    main(*sys.argv[1:])
