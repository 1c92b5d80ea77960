"""Which errors of a sync or a `stat` count.  /proc answers with EINVAL, as some shares do."""
import errno
import os
from pathlib import Path

import pytest

from ..backup.medium.syncing import FEW, fsync_paths
from ..disk import exists, fsync_descriptor, fsync_path, is_directory, is_file
from ..platforms import IS_LINUX

pytestmark = pytest.mark.skipif(not IS_LINUX, reason='needs /proc')


def test_a_failed_stat_does_not_pass_for_a_missing_file(tmp_path: Path) -> None:
    (tmp_path / 'file').touch()
    paths = [tmp_path / name for name in ('.', 'file', 'missing', 'file/below', 'null\0')]
    answers = {exists: paths[:2], is_directory: paths[:1], is_file: paths[1:2]}
    for ask, expected in answers.items():
        assert list(filter(ask, paths)) == expected
        with pytest.raises(OSError, match='too long'):
            ask(tmp_path / ('x' * 300))


@pytest.mark.parametrize('code', [errno.EIO, errno.ESTALE, errno.ENOTCONN, errno.EACCES])
def test_the_errors_of_disks_and_shares_count(monkeypatch: pytest.MonkeyPatch, code: int) -> None:
    def fail(path: str) -> None:
        raise OSError(code, os.strerror(code))

    with pytest.raises(OSError, match=os.strerror(code)), monkeypatch.context() as patch:
        patch.setattr(os, 'stat', fail)
        exists('file')


def test_only_a_directory_may_lack_a_sync() -> None:
    fsync_path('/proc/self')
    with pytest.raises(OSError, match='Invalid argument'):
        fsync_path('/proc/self/status')


def test_many_directories_of_a_backup_may_lack_a_sync() -> None:
    fsync_paths(['/proc/self'] * (FEW + 1))


def test_other_errors_of_a_directory_count(tmp_path: Path) -> None:
    descriptor = os.open(tmp_path, os.O_PATH)
    try:
        with pytest.raises(OSError, match='Bad file descriptor'):
            fsync_descriptor(descriptor)
    finally:
        os.close(descriptor)
