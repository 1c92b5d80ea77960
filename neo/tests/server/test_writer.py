"""Which volume may write to a backup, in a real directory."""
import os
import shutil
import time

import pytest

from ...backup.medium.local import LocalMedium
from ...backup.store.errors import BackupError
from ...server.backup_place import check_may_write
from ...server.writer import (NEXT_BEAT, SILENCE, SKEW, VERSIONS, Record, Standing, Superseded,
                              Writer, silence_left)
from ..rights import as_everybody


@pytest.fixture
def volume(tmp_path, backup):
    """A function that returns the Writer of a volume, which may begin as a copy of another."""
    def make(name, copy_of=None, place=backup):
        if copy_of:
            shutil.copytree(tmp_path / copy_of, tmp_path / name)
        (tmp_path / name).mkdir(exist_ok=True)
        return Writer(LocalMedium(str(place)), str(tmp_path / name))
    return make


def standing(writer):
    return writer.standing(writer.read())


def begin(writer):
    return writer.beat(writer.claim(writer.read()))


def test_a_copy_is_outdated_after_the_next_beat(volume):
    production = volume('production')
    assert standing(production) is Standing.UNKNOWN
    record = begin(production)
    copy = volume('copy', copy_of='production')
    production.beat(record)
    assert standing(production) is Standing.OWN
    assert standing(copy) is Standing.OUTDATED
    assert standing(volume('empty')) is Standing.FOREIGN
    with pytest.raises(Superseded):
        copy.beat(record)
    assert standing(production) is Standing.OWN


def test_a_takeover_outdates_the_earlier_writer_unless_that_is_alive(volume):
    old, new = volume('old'), volume('new')
    record = begin(old)
    seen = new.read()
    record = old.beat(record)
    assert not new.stays(seen, 0)
    with pytest.raises(Superseded):
        new.claim(seen)
    assert new.stays(new.read(), 0)
    begin(new)
    assert (standing(old), standing(new)) == (Standing.OUTDATED, Standing.OWN)
    old.forget(record.site)
    assert standing(old) is Standing.FOREIGN


def test_writes_that_fail_or_arrive_late_keep_the_writer(volume, backup, tmp_path):
    writer = volume('production')
    record = begin(writer)
    shutil.copytree(backup, tmp_path / 'late')
    elsewhere = volume('production', place=tmp_path / 'late')
    elsewhere.beat(record)              # the backup has not got this one yet
    (backup / 'writer').chmod(0o500)
    with as_everybody(), pytest.raises(PermissionError):
        writer.beat(record)
    (backup / 'writer').chmod(0o700)
    assert standing(writer) is standing(elsewhere) is Standing.OWN


def test_a_backup_that_comes_back_from_its_mirror_is_continued(volume, backup, tmp_path):
    writer = volume('production')
    record = begin(writer)
    shutil.copytree(backup, tmp_path / 'mirror')
    copy = volume('copy', copy_of='production')
    for _ in range(VERSIONS):
        record = writer.beat(record)
    assert len(os.listdir(backup / 'writer')) == 1
    assert standing(copy) is Standing.OUTDATED
    shutil.rmtree(backup)
    (tmp_path / 'mirror').rename(backup)
    assert standing(writer) is Standing.OWN
    writer.beat(writer.read())
    assert (standing(writer), standing(copy)) == (Standing.OWN, Standing.OUTDATED)


def test_a_takeover_of_the_mirror_outdates_a_volume_that_has_counted_further(volume, backup,
                                                                             tmp_path):
    old = volume('old')
    record = begin(old)
    shutil.copytree(backup, tmp_path / 'mirror')
    for _ in range(5):
        record = old.beat(record)
    shutil.rmtree(backup)
    (tmp_path / 'mirror').rename(backup)
    begin(volume('new'))
    assert standing(old) is Standing.OUTDATED


def test_a_volume_remembers_an_earlier_place(volume, tmp_path):
    (tmp_path / 'second').mkdir()
    first, second = volume('production'), volume('production', place=tmp_path / 'second')
    begin(first)
    begin(second)
    assert standing(first) is standing(second) is Standing.OWN


def test_a_damaged_record_is_replaced_by_its_writer(volume, backup):
    writer = volume('production')
    record = begin(writer)
    (backup / 'writer' / '000000000009').write_bytes(b'\0' * 50)
    assert standing(writer) is Standing.UNKNOWN
    writer.beat(record)
    assert standing(writer) is Standing.OWN


@pytest.mark.parametrize('age, seconds', [(-3600, SILENCE), (0, SILENCE), (SILENCE, NEXT_BEAT),
                                          (SKEW, NEXT_BEAT), (SKEW + 2 * SILENCE, 0)])
def test_a_takeover_waits_although_the_clocks_differ(age, seconds):
    record = Record('site', 1, 'token', True, time.time() - age)
    assert silence_left(record) == pytest.approx(seconds, abs=5)


@pytest.mark.parametrize('inner', ['', '/', '/earlier-0123abcd'])
def test_only_the_writer_may_run_neobackup_on_it(volume, backup, tmp_path, inner):
    check_may_write(str(backup) + inner, '', str(tmp_path))
    begin(volume('production'))
    check_may_write(str(backup) + inner, '', str(tmp_path / 'production'))
    with pytest.raises(BackupError, match='on another volume'):
        check_may_write(str(backup) + inner, '', str(tmp_path))
