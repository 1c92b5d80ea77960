"""A machine whose disk becomes slow."""
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from . import cache
from .cache import call
from .machine import Machine
from .steps import Site

SOURCE = Path(__file__).parents[1] / 'slow_disk.c'
LIBRARY, SETTINGS = '/usr/lib/slow_disk.so', '/etc/slow_disk'
SYNC = 500_000                  # microseconds that each sync takes
SUMMARY = 'neoctl print summary'


def prepare(machine: Machine) -> None:
    """Let all services of a fresh machine load the library, which does nothing without SETTINGS."""
    cache.require('cc', 'gcc')
    call('cc', '-O1', '-shared', '-fPIC', '-o', machine.path(LIBRARY), SOURCE)
    machine.environment |= {'LD_PRELOAD': LIBRARY, 'SLOW_DISK': SETTINGS}
    machine.reboot()
    del machine.environment['LD_PRELOAD']       # nsenter would look for it on this computer


@contextmanager
def bypassed(site: Site, host: str) -> Iterator[None]:
    """Begin once the cluster bypasses this machine, and cure its disk only at the end."""
    machine = site.lab.machines[host]
    site.lab.substitute('a library delays each fsync, instead of a slow disk')
    machine.write(SETTINGS, '%d 0' % SYNC)
    site.expect(host, SUMMARY, 'bypassed: it gets no commits')
    site.lab.say(host + ' is bypassed')
    yield
    machine.path(SETTINGS).unlink()
