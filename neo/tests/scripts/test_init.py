"""What `neoctl init` writes and refuses.  test_service.py and the rehearsal install it."""
import io
import os
import subprocess
import sys
import tarfile
from collections.abc import Callable
from pathlib import Path

import pytest
import ZConfig
import ZODB.config

from ...configuration.conf_syntax import UsageError
from ...scripts import neoctl
from ...setup import site, ssh
from ...setup.bundle import Bundle, read_bundle
from ...setup.release import check_step, template
from ...setup.variables import Variables
from ..advice import advised
from ..ctl.prepared import command_of
from ..needs import need_root
from ..pages import text

OUT = Path('neo-cluster')
BUCKET = 's3://backups/site'
THREE = 'init', 'db1', 'db2', 'db3', '--backup', '/srv/backup'
Run = Callable[..., str]


@pytest.fixture
def run(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Run:
    monkeypatch.chdir(tmp_path)

    def run(*words: str, status: int = 0) -> str:
        try:
            found = neoctl.main(list(words))
        except SystemExit as leaving:
            found = leaving.code
        said = ''.join(capsys.readouterr())
        assert found == status, said
        return said
    return run


def bundle(name: str) -> Bundle:
    return read_bundle(str(OUT / (name + '.tar')))


def test_each_holder_gets_only_its_own(run: Run) -> None:
    run(*THREE)
    assert bundle('db2').variables.values == {
        'NEO_CLUSTER': 'main', 'NEO_MASTERS': 'db1:10000 db2:10000 db3:10000',
        'NEO_BIND': '0.0.0.0:10000', 'NEO_ADVERTISE': 'db2', 'NEO_DIR': '/var/lib/neo/main',
        'NEO_SECRET_FILE': '/etc/neo/secret', 'AWS_CONFIG_FILE': '/etc/neo/aws.conf',
        'NEO_BACKUP': '/srv/backup/main'}
    node, client, monitor = (OUT / 'secret').read_bytes().splitlines(keepends=True)
    assert bundle('db2').files['monitor.secret'] == monitor
    application = bundle('application')
    assert application.files['secret'] == client
    for line in node, monitor:
        assert line.split()[-1] not in application.packed()
    assert node.split()[-1] not in monitor
    ZConfig.loadConfigFile(ZODB.config.getStorageSchema(),
                           io.StringIO(application.files['storage.conf'].decode()))
    public = [path.name for path in (OUT, *OUT.iterdir()) if path.stat().st_mode & 0o077]
    assert public == ['neoctl.conf']


def test_during_a_rotation_the_first_secret_is_handed_out(run: Run) -> None:
    """The servers may not have the second one yet."""
    run('init', 'db1')
    before = bundle('application').files['secret']
    with open(OUT / 'secret', 'a') as file:
        file.write('client: the one of next year\n')
    run('init')
    assert bundle('application').files['secret'] == before


@pytest.mark.parametrize('arguments, reason', [
    ('db1 db2', 'several servers need one backup'),
    ('db1 db2 --backup db2:/srv/backup', 'cannot be on db2 alone'),
    ('db1 db1', 'twice'),
    ('db1 localhost', 'cannot reach localhost'),
    ('db1:10000', 'has a port'),
    ('0.0.0.0', 'not the name of a machine'),
    ('root@db1', '~/.ssh/config'),
    ('application', 'cannot be the name'),
    ('db1 -c a/b', 'is not a name'),
    ('db1 --backup backup', 'not an absolute path'),
    ('db1 --backup /home/backup', 'cannot keep files under /home'),
    ('db1 --data /opt/neo/data', 'cannot keep files under /opt/neo'),
    ('db1 --backup /var/lib/neo', 'is for the database'),
    ('db1 --backup https://example.com/backups', 'with --endpoint'),
    ('db1 --backup s3://backups', 'needs a prefix'),
    ('db1 --endpoint https://example.com', 'is an option of --backup'),
    ('--add db2', 'has no site')])
def test_a_refusal_writes_nothing(run: Run, arguments: str, reason: str) -> None:
    assert reason in run('init', *arguments.split(), status=1)
    assert not OUT.exists()


@pytest.mark.parametrize('name, addition, reason', [
    ('neo.env', 'NEO_DIR=/var/tmp/neo', 'cannot keep files under /var/tmp'),
    ('neo.env', 'NEO_BACKUP=/opt/neo-releases/backup', 'cannot keep files under /opt/neo-releases'),
    ('secret', 'nodes: 0123456789abcdef', 'line 4 does not begin with'),
    ('secret', 'operator: short', 'needs 16 characters'),
    ('neo.conf', '[admin]', 'would have no effect')])
def test_a_harmful_edit_reaches_no_bundle(run: Run, name: str, addition: str, reason: str) -> None:
    run('init', 'db1')
    before = bundle('db1')
    with open(OUT / name, 'a') as file:
        file.write(addition + '\n')
    assert reason in run('init', status=1)
    assert bundle('db1') == before


def test_a_script_that_was_saved_on_windows(run: Run) -> None:
    run('init', 'db1')
    (OUT / 'alert').write_text('#!/bin/sh\r\ntrue\r\n', encoding='utf-8-sig')
    run('init')
    assert bundle('db1').files['alert'] == b'#!/bin/sh\ntrue\n'


def test_root_keeps_the_secrets_in_the_directory_of_a_user(run: Run) -> None:
    need_root()
    os.mkdir('plone')
    os.chown('plone', 65534, 65534)
    run('init', 'db1', '--dir', 'plone/neo-cluster')
    assert {path.owner() for path in Path('plone').rglob('*')} == {'root'}


def test_a_backup_that_leaves_its_bucket_needs_no_key(run: Run) -> None:
    run('init', 'db1', '--backup', BUCKET)
    run('init', '--backup', '/srv/backup')
    assert not bundle('db1').variables.values['NEO_ENCRYPTION_KEY']


def test_a_site_grows_and_keeps_its_secrets_and_edits(run: Run) -> None:
    run(*advised(run('init', status=1), 'as in `neoctl init db1 db2 db3`'), '--dir', 'other',
        '--backup', '/srv/backup')
    said = run('init', 'localhost', '--port', '20000')
    secret = (OUT / 'secret').read_bytes()
    with open(OUT / 'neo.env', 'a') as file:
        file.write('# For the editors.\nNEO_KEEP=90d\n')
    (OUT / 'smtp-password').write_text('hunter2')

    run(*advised(run('init', '--add', 'db2', status=1), '`neoctl init --rename HOST`', HOST='db1'))
    assert 'one backup' in run('init', '--add', 'db2', status=1)
    run(*advised(said, 'add one: `neoctl init --backup PLACE`', PLACE='/srv/backup'))
    assert 'Add a machine' not in run('init', '--add', 'db2')
    assert 'Add a machine' in run('init', '--add', 'db3')
    run('init', '--remove', 'db2')

    assert sorted(path.stem for path in OUT.glob('*.tar')) == ['application', 'db1', 'db3']
    files = bundle('db3').files
    assert (files['secret'], files['smtp-password']) == (secret, b'hunter2')
    assert b'# For the editors.\nNEO_KEEP=90d\n' in files['neo.env']
    assert bundle('db3').variables.masters == [('db1', 20000), ('db3', 20000)]
    assert bundle('db3').variables.status_page == ('127.0.0.1', 19998)
    assert 'already has a site' in run('init', 'db1', status=1)


def test_the_key_of_a_bucket_is_never_replaced(run: Run) -> None:
    run('init', 'db1', '--backup', BUCKET, '--endpoint', 'https://s3.example.com')
    key = (OUT / 'backup.key').read_bytes()
    assert 'has no value for region' in run('deploy', status=1)
    run('init', '--backup', BUCKET + '-2')
    assert bundle('db1').files['backup.key'] == key
    assert bundle('db1').variables.backup == BUCKET + '-2/main'
    assert b'endpoint_url = https://s3.example.com' in bundle('db1').files['aws.conf']
    assert key not in bundle('application').packed()

    (OUT / 'backup.key').unlink()
    for change in [], ['--backup', BUCKET]:
        assert 'backup.key is missing' in run('init', *change, status=1)


@pytest.mark.parametrize('value', ['plain', 'two words', '$HOME `id` "quoted"', '[::]:1', '#', ''])
def test_sh_reads_the_same_value(run: Run, value: str) -> None:
    run('init', 'db1')
    variables = site.read_variables(OUT).changed(NEO_X=value)
    assert variables.values['NEO_X'] == value
    shown = subprocess.check_output(['sh', '-c', variables.text + 'printf %s "$NEO_X"'], text=True)
    assert shown == value


@pytest.mark.parametrize('line', ['X = hunter2', 'X=hunter2 # comment', 'X="$hunter2"',
                                  'export X=hunter2', 'X=~hunter2', '# hunter2\\'])
def test_a_line_that_systemd_and_sh_read_differently(line: str) -> None:
    with pytest.raises(UsageError, match='neo.env, line 2') as error:
        Variables.parse('neo.env', b'# A comment.\n' + line.encode())
    assert 'hunter2' not in str(error.value)


def test_a_bundle_that_was_cut_short(run: Run) -> None:
    run('init', 'db1')
    data = (OUT / 'db1.tar').read_bytes()
    for size in 0, 1024, len(data) // 2:
        Path('copy.tar').write_bytes(data[:size])
        with pytest.raises(UsageError, match='is damaged'):
            read_bundle('copy.tar')


def test_a_bare_python_runs_the_installer_from_the_wheel(run: Run) -> None:
    run('init', 'db1')
    Path('neo.whl').write_bytes(bundle('db1').release.wheel)
    script = ('import sys; sys.path.insert(0, "neo.whl"); import neo.setup.remote;'
              ' from neo.setup.release import template; template("neoserver.service")')
    subprocess.run([sys.executable, '-IS', '-c', script], check=True)


def test_the_previous_release_is_left_alone(run: Run) -> None:
    OUT.mkdir()
    (OUT / 'cluster.json').write_text('{}')
    for command in 'init db1', 'init', 'init --add db4', 'deploy':
        said = run(*command.split(), status=1)
        assert 'Keep the daemons' in said and 'into neoservers' in said
    assert [path.name for path in OUT.iterdir()] == ['cluster.json']

    with tarfile.open('db1.tar', 'w') as tar:
        tar.add(OUT / 'cluster.json', 'bundle.json')
    with pytest.raises(UsageError, match='Keep the daemons'):
        read_bundle('db1.tar')


@pytest.mark.parametrize('command, replacement', [
    ('init --renew', 'secrets, which do not expire'),
    ('init --recover lost db1', 'docs/security.md'),
    ('init --other-site lyon', 'docs/second-site.md'),
    ('init --add db4 --master', 'every server has a master'),
    ('deploy --withdraw-ca -y', 'docs/security.md'),
    ('deploy --old-copy', 'needs no option'),
    ('restore --dir neo-cluster', 'on one of the servers')])
def test_a_removed_option_says_what_replaces_it(run: Run, command: str, replacement: str) -> None:
    assert replacement in run(*command.split(), status=2)


@pytest.mark.parametrize('installed, wanted, refusal', [
    ('2.8', '3.0', 'older than 2.9'), ('2.9', '3.1', 'skip a release'),
    ('3.0', '2.9', 'downgrade')])
def test_steps_between_releases(installed: str, wanted: str, refusal: str) -> None:
    with pytest.raises(UsageError, match=refusal):
        check_step(installed, wanted, may_downgrade=False)
    check_step('2.9', '3.0', may_downgrade=False)
    check_step('3.0', '2.9', may_downgrade=True)


def test_an_older_neoctl_names_the_downgrade() -> None:
    with pytest.raises(UsageError) as error:
        check_step('3.1', '3.0', may_downgrade=False)
    command = command_of(*advised(str(error.value), 'or run `neoctl deploy --downgrade`'))
    check_step('3.1', '3.0', command.downgrade)


def test_errors_of_ssh() -> None:
    assert 'ssh db1 true' in ssh.explain('db1', 'Host key verification failed.\r\n')
    assert 'refuses the login' in ssh.explain('db1', 'root@db1: Permission denied (publickey).\n')
    assert 'not root' in ssh.explain('db1', 'sh: 1: exec: sudo: not found\n')


def test_a_warning_of_sudo_is_not_the_reason() -> None:
    errors = 'sudo: unable to resolve host db1: Name or service not known\nKilled\n'
    assert ssh.explain('db1', errors) == 'Killed'


def test_the_page_for_ansible_has_the_same_unit() -> None:
    assert template('neoserver.service') in text('ansible.md')
