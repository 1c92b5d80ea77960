"""`neoctl restore` succeeds only if its job has.  For the job, see process/test_site_restore.py."""
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from ...cli.confirmation import Declined
from ...cli.job_pipe import NEEDS_OPERATOR, RESULT
from ...configuration.conf_syntax import UsageError
from ...setup.install import bucket_backup
from ...setup.install.bucket_backup import COMMAND
from ..ctl.prepared import command_of
from ..forkserver import ROOT
from ..needs import need_root


def restore(attempt: Callable[[list[str]], str | None], *arguments: str) -> None:
    command_of('restore', '-y', *arguments).restore_with_consent(attempt, 'test')


def test_it_succeeds_once_the_risk_is_accepted() -> None:
    risks = ['1 transaction is removed', None]
    restore(lambda _: risks.pop(0))
    assert not risks


def test_a_script_accepts_no_risk_without_yes() -> None:
    risks = ['1 transaction is removed', None]
    with pytest.raises(Declined, match='add -y'):
        command_of('restore').restore_with_consent(lambda _: risks.pop(0), 'test')
    assert risks == [None]


def test_it_fails_if_the_risk_has_changed_since_it_was_accepted() -> None:
    risks = ['1 transaction is removed', '2 transactions are removed']
    with pytest.raises(UsageError, match='has changed meanwhile'):
        restore(lambda _: risks.pop(0))


def test_data_is_replaced_only_with_consent() -> None:
    def ask(request: str, *arguments: object) -> list[str]:
        requests.append(request)
        return ['1 transaction is removed', 'Hosts: db1']

    requests: list[str] = []
    with pytest.raises(Declined, match='add -y'):
        command_of('restore', '--in-place').replace_with_consent(ask, 'test')
    assert requests == ['begin_in_place']
    command_of('restore', '--in-place', '-y').replace_with_consent(ask, 'test')
    assert requests[-1] == 'accept_in_place'


def test_the_job_keeps_waiting_for_the_applications_only_while_neoctl_says_so() -> None:
    def ask(request: str, *arguments: object) -> list[str]:
        requests.append(request)
        return [] if len(requests) < 3 else ['1 transaction is removed', 'Hosts: db1']

    requests: list[str] = []
    command_of('restore', '--in-place', '-y', '--wait', '60').replace_with_consent(ask, 'test')
    assert requests == ['begin_in_place', *['keep_waiting_in_place'] * 2, 'accept_in_place']


def test_the_machine_of_a_backup_directory_needs_no_extra() -> None:
    script = ('import sys; sys.modules.update(cryptography=None, boto3=None, botocore=None);'
              ' import neo.setup.deploy.restore, neo.scripts.setup.backup_job,'
              ' neo.scripts.setup.find_backup')
    subprocess.run([sys.executable, '-c', script], cwd=ROOT, check=True)


@pytest.fixture
def job() -> Iterator[Path]:
    """An empty program that the nodes' user can run."""
    need_root()
    with tempfile.TemporaryDirectory(dir='/tmp') as directory:
        path = Path(directory, 'job')
        path.touch()
        path.chmod(0o755)
        path.parent.chmod(0o755)
        yield path


@pytest.mark.parametrize('script, error', [
    ('echo %sapplications are connected >&2; exit 1' % RESULT, '^applications are connected$'),
    ('echo %sa risk >&2; exit %d' % (RESULT, NEEDS_OPERATOR), 'has changed meanwhile'),
    ('exit 2', 'has exited with status 2'),
    ('kill -9 $$', 'has exited with status -9'),
], ids=['refused', 'needs consent again', 'failed silently', 'killed'])
def test_it_fails_unless_the_job_exits_with_0(job: Path, script: str, error: str) -> None:
    job.write_text('#!/bin/sh\n%s\n' % script)
    attempt = partial(bucket_backup.restore, {COMMAND: [str(job), 's3://backups/site']})
    with pytest.raises(UsageError, match=error):
        restore(attempt, '--dry-run')   # so that even a bug restarts no service of this machine
