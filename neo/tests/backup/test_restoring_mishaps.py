"""Restores in place of one state, from other backups, and across interruptions and releases."""
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from ZODB.utils import p64

from ...client.exception import ClusterUnavailable
from ...cluster.ids import moment
from ...protocol.versions import NEO_2_7
from ...restoring.in_place.steps import WAITING
from ...scripts.setup import backup_job
from .. import former
from .installation import Installation, damage, file_of, question_in, undoing

pytestmark = pytest.mark.release


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        yield Installation(tmp_path, stack)


def now(site: Installation) -> str:
    return '--at=%s' % moment(int(site.application().idle_moment(), 16))


def test_one_state_is_restored_under_a_primary_of_the_previous_release(site: Installation) -> None:
    site.replace(spawn=former.Releases(NEO_2_7))
    site.commit(b'monday')
    wanted = site.contents()
    site.back_up()
    site.commit(b'mistake')
    said = site.restore_in_place('--no-history', status=None)
    said += site.restore_in_place('--no-history', status=None)
    assert 'has changed meanwhile' not in said, said
    assert site.contents() == wanted


def test_the_printed_command_undoes_an_interrupted_restore_from_a_mirror(
        site: Installation) -> None:
    site.commit(b'monday')
    site.back_up()
    mirror = Path(shutil.copytree(site.folder, site.directory / 'mirror'))
    blob = mirror / file_of(site, b'monday').relative_to(site.folder)
    intact = blob.read_bytes()
    site.commit(b'tuesday')
    site.back_up()
    site.application().pack()
    today = site.contents()
    said = site.restore_in_place('--from=%s' % mirror, status=1, meanwhile=lambda: damage(blob))
    blob.write_bytes(intact)
    said = site.restore_in_place(*undoing(said), status=None)
    assert site.contents() == today, said


def test_a_time_of_a_new_cluster_is_found_in_its_first_backup(site: Installation) -> None:
    site.commit(b'monday')
    site.back_up()
    site.replace()
    site.restore_in_place()
    site.commit(b'tuesday')
    at, wanted = now(site), site.contents()
    site.commit(b'mistake')
    said = site.restore_in_place(at)
    assert site.contents() == wanted, said


def test_a_waiting_job_exits_when_neoctl_is_gone(site: Installation) -> None:
    site.commit(b'monday')
    site.back_up()
    site.commit(b'mistake')
    job = subprocess.Popen(
        [sys.executable, '-u', '-m', backup_job.__name__, site.location, '-f', site.conf,
         '--in-place', '--wait=inf'],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    assert job.stdin and job.stdout
    try:
        assert any(line.startswith(WAITING.partition('(')[0]) for line in job.stdout)
        job.stdin.close()
        job.stdout.close()
        job.wait(5)
    finally:
        job.kill()
        job.wait()


def test_an_interrupted_restore_of_one_state_resumes(site: Installation) -> None:
    site.commit(b'monday')
    wanted = site.contents()
    site.back_up()
    site.commit(b'mistake')
    blob = file_of(site, b'monday')
    intact = blob.read_bytes()
    site.restore_in_place('--no-history', status=1, meanwhile=lambda: damage(blob))
    blob.write_bytes(intact)
    assert 'would continue' in question_in(site.restore_in_place('--no-history'))
    assert site.contents() == wanted


def test_one_state_is_restored_although_an_older_blob_is_damaged(site: Installation) -> None:
    site.commit(b'monday')
    site.commit(b'tuesday')
    wanted = site.contents()
    site.back_up()
    damage(file_of(site, b'monday'))
    assert site.application().restored('--no-history') == wanted
    site.commit(b'mistake')
    site.application().pack()
    site.restore_in_place('--no-history')
    assert site.contents() == wanted


def test_a_restore_of_one_state_can_be_undone(site: Installation) -> None:
    site.commit(b'monday')
    site.commit(b'tuesday')
    site.back_up()
    site.commit(b'wednesday')
    today = site.contents()
    undo = undoing(site.restore_in_place('--no-history'))
    site.restore_in_place(*undo, status=None)
    site.restore_in_place(*undo)        # as the first one advises, if it fails
    assert site.contents() == today


def test_the_history_can_follow_a_restore_of_one_state(site: Installation) -> None:
    site.commit(b'monday')
    at = '--at=%#x' % site.commit(b'tuesday')
    site.back_up()
    site.restore_in_place(at, '--no-history')
    said = site.restore_in_place(at, '--branch=1')
    assert len(site.application().storage.history(p64(0), 9)) == 2, said


def test_an_append_keeps_applications_out_after_a_failover_to_the_previous_release(
        site: Installation) -> None:
    def downgrade() -> None:
        releases.upgraded.remove('master')
        site.cluster.master.stop()
        site.cluster.start([site.cluster.master])
        site.cluster.wait_running()
        damage(file_of(site, b'tuesday'))

    releases = former.Releases(NEO_2_7)
    releases.upgraded.update(['master', 'storage1', 'admin'])
    site.replace(spawn=releases)
    site.commit(b'monday')
    site.back_up()
    site.commit(b'tuesday')
    undo = undoing(site.restore_in_place())
    said = site.restore_in_place(*undo, status=1, meanwhile=downgrade)
    if 'applications cannot connect' in said:
        with pytest.raises(ClusterUnavailable):
            site.cluster.client(wait_timeout=.3)
