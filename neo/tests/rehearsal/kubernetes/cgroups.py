"""The control groups of one node. A kubelet takes the group that it starts in for the machine."""
from pathlib import Path

from ..cache import Failure
from ..lab import wait_until

ROOT = Path('/sys/fs/cgroup')
MOUNTED = '/mnt/cgroups/'
JOIN = '''
for group in /mnt/cgroups/*; do
    echo $$ > $group/cgroup.procs
    umount $group
done
'''
# In version 2, a group can have either processes or controllers for its children.
MOUNT_VERSION_2 = '''
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mkdir /sys/fs/cgroup/daemons
for pid in $(</sys/fs/cgroup/cgroup.procs); do echo $pid > /sys/fs/cgroup/daemons/cgroup.procs; done
echo +cpu +cpuset +memory +pids > /sys/fs/cgroup/cgroup.subtree_control
'''
MOUNT_VERSION_1 = 'mount --mkdir -t cgroup -o %s cgroup /sys/fs/cgroup/%s\n'


class Cgroups:
    """The machine needs `mounts` among its disks. A shell there runs JOIN, enters a new cgroup
    namespace, and runs `mount_script`."""

    def __init__(self, name: str) -> None:
        self.mounts: dict[str, Path] = {}
        self.mount_script = 'mount -t tmpfs tmpfs /sys/fs/cgroup\n'
        for line in Path('/proc/self/cgroup').read_text().splitlines():
            _, controllers, own = line.split(':', 2)
            if controllers:
                self._add_version_1(controllers, own, name)
        if not self.mounts:
            self.mount_script = MOUNT_VERSION_2
            self.mounts[MOUNTED + 'unified'] = ROOT / name
            (ROOT / name).mkdir()

    def _add_version_1(self, controllers: str, own: str, name: str) -> None:
        hierarchy = controllers.removeprefix('name=')
        # Below the rehearsal's own group, whose limits stay in force.
        group = ROOT / hierarchy / own.lstrip('/') / name
        group.mkdir()
        if hierarchy == 'cpuset':
            for setting in 'cpuset.cpus', 'cpuset.mems':
                (group / setting).write_text((group.parent / setting).read_text())
        self.mounts[MOUNTED + hierarchy] = group
        options = controllers.replace('name=', 'none,name=')
        self.mount_script += MOUNT_VERSION_1 % (options, hierarchy)

    def clear(self) -> None:
        """Remove the groups that the machine has made, once it is off."""
        for group in self.mounts.values():
            for child in group.iterdir():
                if child.is_dir():
                    _remove(child)

    def remove(self) -> None:
        for group in self.mounts.values():
            _remove(group)


def _remove(group: Path) -> None:
    def attempt() -> None:
        try:
            for path in sorted(group.glob('**/'), reverse=True):
                path.rmdir()
        except OSError as error:        # its last processes are still exiting
            raise Failure(error) from None
    wait_until(attempt)
