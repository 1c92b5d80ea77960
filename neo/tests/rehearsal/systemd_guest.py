"""A machine of the lab whose disk is booted by a real systemd, in User-mode Linux."""
import os
import subprocess
import time
from collections.abc import Sequence
from pathlib import Path

from .cache import Failure
from .lab import Lab, wait_until
from .machine import Machine

PACKAGES = 'systemd systemd-sysv dbus e2fsprogs user-mode-linux python3-venv'
MASKED = ('supervisor.service uml-utilities.service getty.target serial-getty@.service'
          ' apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer'
          ' e2scrub_reap.service fstrim.timer ldconfig.service')
NETWORK_UNIT = '''
[Unit]
Before=network.target network-online.target ssh.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -ec 'ip address add %s/24 dev eth0; ip link set eth0 up'
[Install]
WantedBy=multi-user.target
'''
# The guest gets a copy of the machine's disk, and takes its place in the network.
HAND_OVER = '''
supervisorctl shutdown
kill $(cat /run/sshd.pid)
systemctl enable lab-network.service
systemctl mask %s
mkdir -p /var/log/journal /run/disk /dev/net
mount --bind / /run/disk
cp -r /mnt/wheels /mnt/debs /mnt/repository /run/disk/mnt/
mke2fs -q -t ext4 -O ^has_journal -N 100000 -d /run/disk /run/disk.img 4G
mknod /dev/net/tun c 10 200
ip address flush dev eth0
ip tuntap add tap0 mode tap
ip link add bridge0 type bridge
for port in eth0 tap0; do ip link set $port master bridge0 up; done
ip link set bridge0 up
''' % MASKED
# Each system call of the guest is a switch between two processes, which is faster on one CPU.
BOOT = ('TMPDIR=/dev/shm exec taskset -c %d linux.uml mem=1G uml_dir=/run'
        ' root=/dev/ubda ubd0=/run/disk.img rw'
        ' eth0=tuntap,tap0,02:00:00:00:01:01 con=null ssl=null ssl0=null,fd:1 console=ttyS0 quiet'
        ' systemd.clock_usec=%d000000 > >(cat >>/var/log/console.log) 2>&1')


class Guest:
    """`operator` reaches it by SSH. Its kernel is a process of a machine, and ends with the lab."""

    def __init__(self, lab: Lab, name: str, operator: Machine, layers: Sequence[Path] = ()) -> None:
        lab.substitute('systemd runs in User-mode Linux, with python3-venv already installed')
        self._lab, self.name, self._operator = lab, name, operator
        self._host = lab.machine(name, [*layers, lab.with_packages(PACKAGES)])
        self._host.write('/etc/systemd/system/lab-network.service',
                         NETWORK_UNIT % lab.address(name))
        self._host.write('/etc/hostname', name + '\n')
        self._host.run(HAND_OVER)
        # A key exchange takes the guest a long time, so the checks share one connection.
        self._ssh = ('ssh -o ConnectTimeout=20 -o ControlMaster=auto -o ControlPersist=yes'
                     ' -o ControlPath=/run/guest -o ServerAliveInterval=10 ' + name)
        self.boot()

    def boot(self, days_later: int = 0) -> None:
        self._lab.say('boot ' + self.name)
        cpu, clock = max(os.sched_getaffinity(0)), time.time() + days_later * 86400
        self._kernel = self._host.start(BOOT % (cpu, clock), subprocess.DEVNULL)
        try:
            wait_until(lambda: self.run('true'), timeout=120)
        except Failure as failure:
            raise Failure('%s\n%s' % (failure, self._host.run('tail -n 40 /var/log/console.log')))

    def shut_down(self) -> None:
        self._lab.say('shut down ' + self.name)
        self.run('systemd-run --on-active=1 --timer-property=AccuracySec=1ms systemctl poweroff')
        self._operator.run(self._ssh + ' -O exit')
        self._kernel.wait(120)

    def run(self, script: str) -> str:
        return self._operator.run("%s bash -e <<'END'\n%s\nEND" % (self._ssh, script))

    def type(self, command: str) -> str:
        self._lab.say('%s# %s' % (self.name, command))
        output = self.run(command)
        for line in output.splitlines()[-12:]:
            print(' ' * 12 + line[:200], flush=True)
        return output

    def wait_for(self, script: str) -> None:
        self._lab.say('%s: waiting for `%s`' % (self.name, script))
        wait_until(lambda: self.run(script), timeout=180)
