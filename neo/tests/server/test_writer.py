"""The writer's record in a real directory, and the claims of real clusters."""
import json
import os
import shutil
from contextlib import closing
from pathlib import Path

import pytest

from ...backup.medium.bucket import BucketMedium
from ...backup.medium.local import LocalMedium
from ...backup.store.errors import BackupError
from ...commands.base.connection import connection_by_file
from ...local.control import CONF
from ...protocol.limits import MAX_WRITER_CLAIMS, MiB
from ...protocol.packets import ClaimBackup
from ...protocol.types import TurnRequest, WriterClaim
from ...server.backups.backup_place import check_may_write
from ...server.backups.claims import FILE, WANTED, Claims, SavedClaims
from ...server.backups.heartbeat import Heartbeat
from ...server.backups.writer import VERSIONS, Superseded, Writer
from ..buckets import new_prefix
from ..daemons import wait_for
from ..full_disk import SmallDisk
from ..locations import located
from ..rights import as_everybody, make_unknown
from .servers import make_silent


@pytest.fixture
def writers(two_volumes, backup):
    return [Writer(LocalMedium(str(backup)), directory) for directory in two_volumes]


def has_right(writer):
    return writer.is_own(writer.read())


def begin(writer):
    return writer.beat(writer.take_over(writer.read()))


def ask_as_other_member(directory, record, request):
    admin = connection_by_file(os.path.join(directory, CONF))
    admin.ask(ClaimBackup('other member', record.site, request, (), None))


def test_a_takeover_ends_the_right_of_the_earlier_writer_unless_that_is_alive(writers):
    old, new = writers
    record = begin(old)
    seen = new.read()
    record = old.beat(record)
    assert not new.stays(seen, 0)
    with pytest.raises(Superseded):
        new.take_over(seen)
    assert new.stays(new.read(), 0)
    begin(new)
    for step in old.beat, old.touch:
        with pytest.raises(Superseded):
            step(record)
    assert (has_right(old), has_right(new)) == (False, True)


@pytest.mark.release
@pytest.mark.parametrize('beat', [VERSIONS - 2, VERSIONS - 1])
def test_a_takeover_under_the_next_name_is_noticed_in_a_bucket(two_volumes, beat):
    with closing(BucketMedium(new_prefix())) as medium:
        old, new = [Writer(medium, directory) for directory in two_volumes]
        record = begin(old)
        while record.beat < beat:
            record = old.beat(record)
        first, = medium.files('writer')
        content = medium.get(first.name)
        begin(new)
        medium.put(first.name, content)         # as if the credentials could not delete
        with pytest.raises(Superseded):
            old.beat(record)
        assert has_right(new)


def test_a_member_that_has_lost_its_turn_leaves_the_record_alone(writers, two_volumes):
    writer = writers[0]
    record = begin(writer)
    before = writer.read()
    ask_as_other_member(two_volumes[0], record, TurnRequest.INSIST)
    with pytest.raises(Superseded):
        writer.beat(record)
    assert writer.read() == before


def test_a_touch_does_not_bring_an_earlier_token_back(writers):
    writer = writers[0]
    earlier = begin(writer)
    later = writer.beat(earlier)
    with pytest.raises(Superseded):
        writer.touch(earlier)
    assert writer.read().token == later.token


@pytest.mark.release
def test_a_member_without_its_cluster_is_silent_once_another_wants_the_turn(new_server, backup):
    server = new_server('volume').start()
    server.edit('page')
    directory = str(server.directory)
    writer = Writer(LocalMedium(str(backup)), directory)
    record = begin(writer)
    ask_as_other_member(directory, record, TurnRequest.ASK)
    record = writer.beat(record)
    server.stop()
    (server.directory / 'storage.sqlite').write_bytes(b'damaged!' * 4096)
    server.start()
    admin = connection_by_file(os.path.join(directory, CONF))
    server.wait_log('exits again and again')
    wait_for(lambda: admin.describe().primary, 'a primary')

    make_silent(backup)
    before = writer.read()
    Heartbeat(writer, record)._beat()
    assert writer.read() == before
    (server.directory / WANTED).unlink()
    Heartbeat(writer, record)._beat()
    assert writer.read().written > before.written


def test_a_failing_volume_does_not_hide_that_another_member_wants_the_turn(tmp_path):
    make_unknown(tmp_path / WANTED)
    with pytest.raises(OSError, match=WANTED):
        assert Claims(str(tmp_path)).is_wanted


def test_the_cluster_learns_a_claim_that_only_a_volume_has(two_volumes):
    claim = WriterClaim('site', 7, 'token', 'next', '')
    claims = Claims(two_volumes[0])
    claims.saved.add(claim)
    claims.ask(claim.site, TurnRequest.NONE)
    Path(two_volumes[0], FILE).unlink()
    assert claims.of(claim.site) == claim


def test_the_cluster_keeps_the_right_if_the_volume_forgets_it(writers, two_volumes, backup):
    begin(writers[0])
    Path(two_volumes[0], FILE).unlink()
    assert has_right(Writer(LocalMedium(str(backup)), two_volumes[0]))


def test_the_volume_knows_the_right_while_its_cluster_is_down(writers, two_volumes, backup,
                                                              tmp_path):
    begin(writers[0])
    shutil.copy(os.path.join(two_volumes[0], FILE), tmp_path)
    assert has_right(Writer(LocalMedium(str(backup)), str(tmp_path)))


def test_writes_that_fail_or_arrive_late_keep_the_writer(writers, two_volumes, backup, tmp_path):
    writer = writers[0]
    record = begin(writer)
    shutil.copytree(backup, tmp_path / 'late')
    elsewhere = Writer(LocalMedium(str(tmp_path / 'late')), two_volumes[0])
    elsewhere.beat(record)              # the backup has not got this one yet
    (backup / 'writer').chmod(0o500)
    with as_everybody(), pytest.raises(PermissionError):
        writer.beat(record)
    (backup / 'writer').chmod(0o700)
    assert has_right(writer) and has_right(elsewhere)


def test_a_backup_that_comes_back_from_its_mirror_is_continued(writers, backup, tmp_path):
    writer = writers[0]
    record = begin(writer)
    shutil.copytree(backup, tmp_path / 'mirror')
    for _ in range(VERSIONS):
        record = writer.beat(record)
    assert len(os.listdir(backup / 'writer')) == 1
    shutil.rmtree(backup)
    (tmp_path / 'mirror').rename(backup)
    assert has_right(writer)
    assert writer.beat(writer.read()).beat >= record.beat


def test_an_older_directory_counts_only_for_the_member_that_has_written_last(writers, two_volumes,
                                                                             backup, tmp_path):
    writer = writers[0]
    record = begin(writer)
    shutil.copytree(backup, tmp_path / 'mirror')
    writer.beat(writer.beat(record))
    mirror = Writer(LocalMedium(str(tmp_path / 'mirror')), two_volumes[0])
    assert has_right(mirror)
    Path(two_volumes[0], FILE).unlink()
    assert has_right(writer) and not has_right(mirror)


@pytest.mark.parametrize('content', [
    b'\0' * 50, b'{"site": "", "beat": 1, "token": "t", "stopped": false}',
    b'{"site": "s", "beat": -1, "token": "t", "stopped": false}'])
def test_a_damaged_record_is_replaced_by_its_writer(writers, backup, content):
    writer = writers[0]
    record = begin(writer)
    for name in '000000000009', '.unfinished-0', 'README':
        (backup / 'writer' / name).write_bytes(content)
    assert writer.read() is None
    writer.beat(record)
    assert has_right(writer)
    assert sorted(os.listdir(backup / 'writer')) == ['999999999999', 'README']


def test_on_a_full_disk_the_time_of_the_record_shows_that_the_writer_is_alive(two_volumes,
                                                                              tmp_path):
    with closing(SmallDisk(tmp_path / 'disk', 4 * MiB)) as disk:
        writer = Writer(LocalMedium(str(tmp_path / 'disk')), two_volumes[0])
        record = begin(writer)
        make_silent(tmp_path / 'disk')
        before = writer.read()
        disk.fill()
        record = writer.beat(record)
        assert writer.read().token == before.token and not writer.stays(before, 0)
        disk.relieve()
        assert writer.beat(record).token != before.token
        assert has_right(writer)


def test_failed_attempts_to_replace_a_lost_record_leave_the_claim_alone(writers, backup):
    writer = writers[0]
    record = begin(writer)
    shutil.rmtree(backup / 'writer')
    backup.chmod(0o500)
    for _ in range(MAX_WRITER_CLAIMS):
        with as_everybody(), pytest.raises(PermissionError):
            writer.take_over(None)
    backup.chmod(0o700)
    assert writer.claims.latest().site == record.site


def test_a_cluster_that_gives_up_stays_without_the_right(writers):
    writer = writers[0]
    record = begin(writer)
    writer.give_up(record)
    assert not has_right(writer)


@pytest.mark.parametrize('inner', ['', '/', '/earlier-0123abcd'])
def test_only_the_writer_may_run_neobackup_on_it(writers, two_volumes, backup, inner):
    check_may_write(located(str(backup) + inner), '', two_volumes[1])
    begin(writers[0])
    check_may_write(located(str(backup) + inner), '', two_volumes[0])
    with pytest.raises(BackupError, match='on another volume'):
        check_may_write(located(str(backup) + inner), '', two_volumes[1])


def test_the_volume_has_its_claims_in_the_format_that_2_9_reads(tmp_path):
    saved = SavedClaims(str(tmp_path))
    (tmp_path / FILE).write_text('{"first": [7, "token", "next"], "": [1, "", ""]}')
    saved.add(WriterClaim('second', 9, 'outdated', '', 'alive'))
    assert json.loads((tmp_path / FILE).read_text()) == {'first': [7, 'token', 'next'],
                                                         'second': [9, 'outdated', ' alive']}
    assert saved.read() == (('first', 7, 'token', 'next', ''),
                            ('second', 9, 'outdated', '', 'alive'))
