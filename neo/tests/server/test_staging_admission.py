"""When a staging copy admits applications, given what its job reports."""
import os
import subprocess
import sys
from pathlib import Path

import pytest

from ...protocol.types import Staging
from ...scripts.server_processes import parser
from ...server import settings
from ...server.staging.admission import Contents, StagingAdmission, contents_of
from ...server.volume import DATABASE, Volume
from ..cluster.test_health import described
from ..forkserver import ROOT
from ..needs import need_program, need_root
from .volumes import save_cluster

# Prints the backup of a container whose root is the first argument.
SHOW_BACKUP = '''
import os, sys
from neo.scripts.server_processes import parser
from neo.server import settings
given = parser().parse_args(sys.argv[2:])
settings.read(given)                    # this imports what it needs
os.chroot(sys.argv[1])
backup = settings.read(given)[0].backup
print(backup and backup.place)
'''


def start(volume: Volume) -> StagingAdmission:
    words = ['--dir', str(volume.path), '-c', 'main', '-b', '127.0.0.1:10100',
             '--staging-from', 's3://backups/site']
    found, _ = settings.read(parser().parse_args(words))
    return StagingAdmission(found, volume, 0)


def test_only_a_complete_copy_opens(volume: Volume) -> None:
    admission = start(volume)
    admission.report({})
    assert 'is being filled from s3://backups/site' in admission.refusal()
    assert admission.is_undecided and not admission.may_back_up
    admission.report({'problem': 'the key is wrong'})
    assert admission.refusal().endswith('keeps trying: the key is wrong')
    assert not (admission.is_undecided or admission.needs_decision or admission.why_exit)
    assert volume.awaits_restore

    admission.report({'contents': 'COPY', 'problem': ''})
    assert not (admission.refusal() or admission.problem() or admission.is_undecided)
    assert admission.may_back_up
    assert not (volume.awaits_restore or admission.awaits_restore)


@pytest.mark.parametrize('awaits_restore', [False, True])
def test_the_volume_of_a_site_stays_as_it_is(volume: Volume, awaits_restore: bool) -> None:
    (volume.path / DATABASE).write_bytes(b'data')
    if awaits_restore:
        volume.await_restore()
    admission = start(volume)
    admission.report({'contents': 'SITE'})
    assert 'has a site that is not a staging copy' in admission.why_exit
    assert admission.refusal() == admission.why_exit
    assert not (admission.may_back_up or admission.problem())
    assert volume.awaits_restore == awaits_restore


def test_one_volume_of_several_is_refused_although_its_cluster_cannot_run(volume: Volume) -> None:
    save_cluster(volume, 'M1', replicas=0)
    assert not start(volume).why_exit
    save_cluster(volume)
    assert 'has a site that is not a staging copy' in start(volume).why_exit


def test_a_copy_that_loses_its_mark_keeps_serving(volume: Volume) -> None:
    admission = start(volume)
    admission.report({'contents': 'COPY'})
    admission.report({'contents': 'SITE'})
    assert not (admission.refusal() or admission.why_exit)
    assert 'NOT backed up' in admission.problem()


def test_only_a_new_cluster_or_an_unfinished_copy_is_filled() -> None:
    empty = described(last_tid=0)
    assert contents_of(empty, was_set_aside=False) is Contents.NOTHING
    unfinished = described(staging=Staging('/backup', 0., is_unfinished=True))
    assert contents_of(unfinished, was_set_aside=False) is Contents.NOTHING
    complete = described(staging=Staging('/backup', 0., is_unfinished=False))
    assert contents_of(complete, was_set_aside=False) is Contents.COPY
    assert contents_of(described(), was_set_aside=False) is Contents.SITE


def test_production_is_not_filled_in_the_middle_of_its_restore() -> None:
    empty = described(last_tid=0)
    assert contents_of(empty, was_set_aside=True) is Contents.SITE
    empty.table = empty.table._replace(restoring=True)
    assert contents_of(empty, was_set_aside=False) is Contents.SITE


def test_a_copy_does_not_back_up_into_the_mounted_directory(tmp_path: Path) -> None:
    def backup(*options: str) -> str:
        mounts = ('mkdir -p "$0/proc" "$0/backup" && mount --rbind /proc "$0/proc"'
                  ' && mount -t tmpfs none "$0/backup" && exec "$@"')
        command = sys.executable, '-c', SHOW_BACKUP, str(tmp_path), '--dir', '/volume', *options
        return subprocess.check_output(
            ['unshare', '--mount', 'sh', '-c', mounts, str(tmp_path), *command],
            env={**os.environ, 'NEO_CONTAINER': 'yes'}, cwd=ROOT, text=True).strip()

    need_root()
    need_program('unshare')
    assert backup() == '/backup'
    assert backup('--staging-from', '/backup') == 'None'
