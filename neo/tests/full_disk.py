"""A small file system that can really be full."""
import errno
import os
import subprocess

import pytest

from ..storage.engine.mysql.mysql import MysqlEngine
from ..storage.engine.mysql.mysql_space import FULL, KEPT
from .needs import need_program, need_root
from .servers.mariadb import MariaDB


class SmallDisk:
    """`size` bytes, in memory, mounted at a folder."""

    def __init__(self, folder, size):
        need_root()
        self.folder = str(folder)
        os.makedirs(self.folder, exist_ok=True)
        self._mount('-t', 'tmpfs', '-o', 'size=%d' % size, 'none', self.folder)

    def _mount(self, *arguments):
        done = subprocess.run(['mount', *arguments], capture_output=True, text=True)
        if done.returncode:
            pytest.skip('no file system can be mounted here: ' + done.stderr.strip())

    def resize(self, size):
        self._mount('-o', 'remount,size=%d' % size, self.folder)

    def leave_inodes(self, count):
        """Allow so many more files."""
        found = os.statvfs(self.folder)
        self._mount('-o', 'remount,nr_inodes=%d' % (found.f_files - found.f_ffree + count),
                    self.folder)

    def protect(self):
        """Read-only, as a disk becomes that has errors."""
        self._mount('-o', 'remount,ro', self.folder)

    def free(self):
        found = os.statvfs(self.folder)
        return found.f_bavail * found.f_frsize

    def fill(self):
        """Take all that is left, as somebody else would."""
        with open(os.path.join(self.folder, 'filler'), 'ab') as filler:
            while free := self.free():
                try:
                    os.posix_fallocate(filler.fileno(), filler.seek(0, os.SEEK_END), free)
                    return
                except OSError as error:        # a running server may have been faster
                    if error.errno != errno.ENOSPC or self.free() == free:
                        raise

    def relieve(self):
        os.unlink(os.path.join(self.folder, 'filler'))

    def close(self):
        subprocess.run(['umount', '-l', self.folder], capture_output=True)


class Volume(SmallDisk):
    """A disk for the large values of a database.  It keeps its files while it is unmounted."""

    def __init__(self, folder, size, database, is_linked=False):
        super().__init__(folder, size)
        large = '%s-large' % database
        self.point = self.folder + '-mounted' if is_linked else large
        os.makedirs(self.point, exist_ok=True)
        self.mount()
        if is_linked:
            os.mkdir(self.point + '/neo')
            os.symlink(self.point + '/neo', large)

    def mount(self):
        self._mount('--bind', self.folder, self.point)

    def unmount(self):
        subprocess.run(['umount', '-l', self.point], capture_output=True)

    def close(self):
        self.unmount()
        super().close()


class ThinVolume(SmallDisk):
    """An ext4 whose blocks come from a pool, so that its writes can fail in the kernel."""

    def __init__(self, directory, size):
        need_program('mkfs.ext4')
        self._pool = SmallDisk(os.path.join(directory, 'pool'), 2 * size)
        self._size = size
        self.folder = os.path.join(directory, 'volume')
        os.mkdir(self.folder)
        image = os.path.join(self._pool.folder, 'image')
        with open(image, 'wb') as file:
            file.truncate(size)
            subprocess.run(['mkfs.ext4', '-q', '-b', '4096', '-E', 'lazy_itable_init=0', image],
                           check=True)
            os.posix_fallocate(file.fileno(), 0, size)      # the metadata can always be written
        self._mount('-o', 'loop', image, self.folder)
        subprocess.run(['fstrim', self.folder], check=True)

    def lose_writes(self):
        """Have another program sync the volume while the pool is full."""
        found = os.statvfs(self._pool.folder)
        self._pool.resize((found.f_blocks - found.f_bavail) * found.f_frsize)
        assert subprocess.run(['sync', '-f', self.folder], capture_output=True).returncode
        self._pool.resize(2 * self._size)

    def close(self):
        super().close()
        self._pool.close()


class Elsewhere(MariaDB):
    """On a machine with another name, as far as it knows: storages don't see its disk."""

    def _command(self, program):
        return ['/usr/bin/unshare', '--uts', 'sh', '-c', 'hostname elsewhere && exec "$@"', 'sh',
                *super()._command(program)]


class SmallServer:
    """A server of MariaDB, or of this `kind` of it, on such a disk."""

    def __init__(self, folder, kind=MariaDB, *options):
        self.disk = SmallDisk(folder, 3 * FULL)
        self.server = kind(*options, directory=self.disk.folder)

    def __enter__(self):
        try:
            self.server.__enter__()
        except BaseException:
            self.disk.close()
            raise
        return self

    def __exit__(self, *exc_info):
        self.server.close()
        self.disk.close()

    def database(self, room):
        """A new one, which keeps some space, and gets so many bytes until it refuses stores."""
        self.disk.resize(4 * FULL)
        database = self.server.new_database() + '?probe=yes'      # where it can't be seen
        engine = MysqlEngine(database)
        while engine._space._size < KEPT:
            engine.space()              # as a storage does now and then
        engine.close()
        self.leave(room + FULL - KEPT)
        return database

    def leave(self, size):
        """So much is free from now on."""
        found = os.statvfs(self.disk.folder)
        self.disk.resize((found.f_blocks - found.f_bavail) * found.f_frsize + size)
