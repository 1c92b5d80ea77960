"""A restore in place opens the backup that the installed service writes."""
import subprocess
import sys

import pytest

from ...configuration.conf_syntax import UsageError
from ...protocol.versions import NEO_2_7
from ...setup.bundles.config_files import BACKUP_JOB, template
from ...setup.grammar import UNTIL_STOPPED
from ...setup.install.in_place import Nightly, adapted, read_service
from .. import former
from ..advice import advised

PYTHON = '/opt/neo/bin/python'


@pytest.mark.parametrize('name', ['neobackup.service', 'neobackup.conf'])
def test_edited_services(name: str) -> None:
    text = template('backup/' + name)
    assert read_service(text) == Nightly(PYTHON, '/backup/test', [])
    for option in ['--encryption-key', '/key'], ['--encryption-key=/key']:
        encrypted = text.replace('/backup/test', ' '.join(['/secret', *option]))
        assert read_service(encrypted) == Nightly(PYTHON, '/secret', option)
    in_bucket = text.replace('/bin/neobackup /backup/', '/bin/python -m %s s3://b/' % BACKUP_JOB)
    assert read_service(in_bucket) == Nightly(PYTHON, 's3://b/test', [])
    assert read_service(text.replace('/backup/test', '--follow /backup/test')) is None


@pytest.mark.release
def test_a_job_of_neo_2_7_gets_only_the_options_that_it_has() -> None:
    usage = subprocess.run([sys.executable, '-m', BACKUP_JOB, '--help'], text=True, check=True,
                           cwd=former.checkout(NEO_2_7), stdout=subprocess.PIPE).stdout
    assert adapted(['--at', '0x1', UNTIL_STOPPED], usage) == ['--at', '0x1']
    with pytest.raises(UsageError) as refusal:
        adapted(['--no-history'], usage)
    assert advised(str(refusal.value), 'first upgrade it with `neoctl deploy`') == ['deploy']
