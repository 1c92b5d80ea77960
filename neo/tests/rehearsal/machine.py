"""A Debian machine in namespaces of its own, with a real sshd and supervisor."""
import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from .cache import Failure

ENVIRONMENT = {'PATH': '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin',
               'HOME': '/root', 'USER': 'root', 'LOGNAME': 'root', 'LANG': 'C.UTF-8',
               'AWS_EC2_METADATA_DISABLED': 'true'}
TIMEOUT = 900.0                 # seconds for one command on a busy computer
# The first process ends when its input does, and takes all others with it. So no machine outlives
# the rehearsal, however that ends. `volatile` skips fsync, which only a crash of the kernel needs.
INIT = '''
set -e
umask 022
mount -t overlay overlay root -o "volatile,lowerdir=$layers,upperdir=$PWD/upper,workdir=$PWD/work"
cd root
mount -t proc proc proc
mount -t sysfs -o ro sysfs sys
mount -t tmpfs -o mode=755 tmpfs run
mount -t tmpfs -o mode=755 tmpfs dev
cp -a /dev/{null,zero,full,random,urandom,tty} dev/
mkdir dev/pts dev/shm run/sshd run/lock
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
mount -t tmpfs tmpfs dev/shm
ln -s pts/ptmx /proc/self/fd dev/
ln -s fd/0 dev/stdin; ln -s fd/1 dev/stdout; ln -s fd/2 dev/stderr
while [ $# != 0 ]; do mkdir -p ".$1"; mount --bind -o "$3" "$2" ".$1"; shift 3; done
pivot_root . media
hash -r
umount -l /media
hostname "$name"
echo booted
while read -r _; do :; done
'''
SERVICES = '''
key=/etc/ssh/ssh_host_ed25519_key
[ -e $key ] || ssh-keygen -q -t ed25519 -N '' -f $key
/usr/sbin/sshd -h $key -o SetEnv=AWS_EC2_METADATA_DISABLED=true
supervisord -c /etc/supervisor/supervisord.conf
until supervisorctl pid; do sleep 0.1; done
'''


class Machine:
    """Its disk is an overlay over `layers`, of which the first is on top.

    `mounts` maps its paths to directories of this computer, which it can only read, and `disks` to
    directories that it can write. `connect` plugs it into a network. Without that it shares this
    computer's, and starts no services.
    """

    def __init__(self, name: str, directory: Path, layers: Sequence[Path], mounts: dict[str, Path],
                 connect: Callable[['Machine'], None] | None, disks: dict[str, Path]) -> None:
        self.name, self.directory = name, directory
        self._layers, self._mounts, self._connect = layers, mounts, connect
        self._disks = disks
        self.environment = dict(ENVIRONMENT)
        self.pid = 0            # of its first process, while it is on
        for part in 'upper', 'root':
            (directory / part).mkdir(mode=0o755, parents=True)

    def boot(self) -> None:
        shutil.rmtree(self.directory / 'work', ignore_errors=True)
        (self.directory / 'work').mkdir()
        network = ['--net'] if self._connect else []
        mounts = []
        for mode, directories in ('ro', self._mounts), ('rw', self._disks):
            for path, directory in directories.items():
                mounts += [path, str(directory), mode]
        self._outer = subprocess.Popen(
            ['unshare', '--mount', '--uts', '--ipc', '--pid', *network, '--fork', '--kill-child',
             'bash', '-c', INIT, 'init', *mounts],
            env={**ENVIRONMENT, 'name': self.name, 'layers': ':'.join(map(str, self._layers))},
            cwd=self.directory, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True,
            start_new_session=True)
        assert self._outer.stdout
        if not self._outer.stdout.readline():
            raise Failure('%s has not booted' % self.name)
        parent = self._outer.pid
        self.pid = int(Path('/proc/%d/task/%d/children' % (parent, parent)).read_text())
        if self._connect:
            self._connect(self)
            self.run(SERVICES)

    def path(self, path: str) -> Path:
        """Return how this process reaches one of its files. A relative path starts in /root."""
        assert self.pid, '%s is off' % self.name
        return Path('/proc/%d/root%s' % (self.pid, os.path.join('/root', path)))

    def write(self, path: str, text: str, mode: int = 0o644) -> None:
        file = self.path(path)
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(mode)

    def start(self, script: str, output: int = subprocess.PIPE) -> 'subprocess.Popen[str]':
        """Start shell commands as root, in /root, under `set -e`."""
        assert self.pid, '%s is off' % self.name
        return subprocess.Popen(
            ['nsenter', '--target', str(self.pid), '--mount', '--uts', '--ipc', '--net', '--pid',
             'bash', '-e', '-c', 'cd; umask 022\n' + script], env=self.environment, text=True,
            stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT)

    def attempt(self, script: str, timeout: float = TIMEOUT) -> tuple[int, str]:
        """Return the exit status and the output."""
        # Not a pipe, which a daemon would keep open.
        with tempfile.TemporaryFile('w+', errors='replace') as output:
            process = self.start(script, output.fileno())
            try:
                process.wait(timeout)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
            output.seek(0)
            return process.returncode, output.read()

    def run(self, script: str, timeout: float = TIMEOUT) -> str:
        """Return the output, or raise Failure."""
        status, output = self.attempt(script, timeout)
        if status:
            raise Failure('on %s, `%s` exited with %d:\n%s'
                          % (self.name, script.strip(), status, output[-6000:]))
        return output

    def power_off(self) -> None:
        """End all processes without warning. The disk is kept."""
        if self.pid:
            self.pid = 0
            self._outer.communicate()

    def reboot(self) -> None:
        self.run('pid=$(supervisorctl pid); kill $pid; while kill -0 $pid; do sleep 0.1; done')
        self.power_off()
        self.boot()

    def destroy(self) -> None:
        self.power_off()
        shutil.rmtree(self.directory, ignore_errors=True)
