"""When a staging copy admits applications, given what its job reports."""
import pytest

from ...scripts.server_processes import parser
from ...server import settings
from ...server.staging.admission import StagingAdmission
from ...server.volume import DATABASE, Volume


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


def test_a_copy_that_loses_its_mark_keeps_serving(volume: Volume) -> None:
    admission = start(volume)
    admission.report({'contents': 'COPY'})
    admission.report({'contents': 'SITE'})
    assert not (admission.refusal() or admission.why_exit)
    assert 'NOT backed up' in admission.problem()
