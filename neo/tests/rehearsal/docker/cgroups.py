"""Docker does not run without cgroups, and all machines share this computer's."""
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

ROOT = Path('/sys/fs/cgroup')
# Without `memory`, the containers stay within any limit that the rehearsal itself has.
CONTROLLERS = {'devices', 'freezer', 'pids', 'cpu', 'cpuacct'}
REMOVAL_TIMEOUT = 30.0


def _hierarchies() -> list[str]:
    """Return those of version 1 that the machines get. The list is empty under version 2."""
    names = [line.split(':')[1] for line in Path('/proc/self/cgroup').read_text().splitlines()]
    return [name for name in names if CONTROLLERS & set(name.split(','))]


def mount_script() -> str:
    if not _hierarchies():
        return 'mount -t cgroup2 cgroup2 %s\n' % ROOT
    lines = ['mount -t tmpfs tmpfs %s\n' % ROOT]
    for name in _hierarchies():
        lines.append('mount --mkdir -t cgroup -o %s cgroup %s\n' % (name, ROOT / name))
    return ''.join(lines)


@contextmanager
def removing(parent: str) -> Iterator[None]:
    """Remove the cgroups below this name afterwards. Their processes must have been killed."""
    try:
        yield
    finally:
        deadline = time.monotonic() + REMOVAL_TIMEOUT
        for top in [ROOT / name / parent for name in _hierarchies() or ['']]:
            while top.exists() and time.monotonic() < deadline:
                for group in [*sorted(top.glob('*/'), reverse=True), top]:
                    with suppress(OSError):     # a process has yet to end
                        group.rmdir()
