"""What the programs suggest for a command or an option that they do not know."""
from pathlib import Path

import pytest

from ...configuration.options import STORAGE, parser_of
from ...configuration.suggestions import NEOCTL_COMMANDS
from ...scripts import backup_options, neoctl, neomigrate
from ..advice import advised

PARSERS = {'neoctl': neoctl.shared_parser, 'neobackup': backup_options.parser,
           'neomigrate': neomigrate.parser, 'neostorage': lambda: parser_of(STORAGE, '')}
Capture = pytest.CaptureFixture[str]


@pytest.fixture(autouse=True)
def empty_directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def refusal(line: str, capsys: Capture) -> str:
    program, *arguments = line.split()
    with pytest.raises(SystemExit, match='2'):
        PARSERS[program]().parse_args(arguments)
    return capsys.readouterr().err


@pytest.mark.parametrize('line, meant', [
    ('neoctl pakc', 'pack'), ('neoctl trunacte', 'truncate'), ('neoctl runcate', 'truncate'),
    ('neoctl drp', 'drop'), ('neoctl strat', 'start'), ('neoctl stat', 'print summary'),
    ('neoctl blobs unpni', 'unpin'), ('neoctl set keep_history', 'keep-history'),
    ('neoctl replica', 'set replicas'), ('neoctl maint', 'maintenance'),
    ('neoctl backup', 'the program neobackup'), ('neoctl export', 'the program neomigrate'),
    ('neomigrate backup', 'the program neobackup'), ('neobackup migrate', 'the program neomigrate'),
    ('neobackup restore /srv', '--restore'), ('neobackup verify /srv', '--check'),
    ('neostorage --rseet', '--reset'), ('neostorage --password', '--database-password-file')])
def test_what_was_meant(line: str, meant: str, capsys: Capture) -> None:
    assert ': did you mean %s?' % meant in refusal(line, capsys)


@pytest.mark.parametrize('line', [
    'neoctl prune', 'neoctl repair', 'neoctl failover', 'neoctl crop', 'neoctl track',
    'neoctl set pack', 'neoctl history', 'neoctl blobs get', 'neoctl drop S1 --no',
    'neostorage --restart', 'neostorage start', 'neobackup /srv --expiration'])
def test_a_destructive_command_needs_a_near_miss(line: str, capsys: Capture) -> None:
    assert 'did you mean' not in refusal(line, capsys)


@pytest.mark.parametrize('line', [
    'neoctl undrop', 'neoctl unpack', 'neoctl restart', 'neoctl undrain', 'neoctl reinstall',
    'neoctl blobs pin', 'neoctl blobs unsuspend', 'neoctl blobs remove', 'neoctl cert unrevoke',
    'neoctl start --no-force', 'neobackup /srv --exclude-blobs', 'neobackup /srv --no-follow',
    'neomigrate --history', 'neomigrate --with-history'])
def test_the_opposite_is_never_suggested(line: str, capsys: Capture) -> None:
    assert 'did you mean' not in refusal(line, capsys)


@pytest.mark.parametrize('word', NEOCTL_COMMANDS)
def test_a_command_of_neoctl_in_another_program(word: str, capsys: Capture) -> None:
    for program in 'neobackup', 'neomigrate', 'neostorage':
        said = refusal('%s %s --days 7' % (program, word), capsys)
        command = advised(said, '`neoctl %s`', 'configuration/suggestions.py')
        with pytest.raises(SystemExit, match='0'):
            neoctl.shared_parser().parse_args([*command, '--help'])


def test_verify(capsys: Capture) -> None:
    said = refusal('neoctl verify', capsys)
    check = advised(said, '`neobackup --check`', 'configuration/suggestions.py')
    assert backup_options.parser().parse_args([*check, '/srv']).check
    verify = advised(said, '`neomigrate --verify`', 'configuration/suggestions.py')
    assert neomigrate.parser().parse_args(verify).verify


def test_a_backup_directory_may_be_named_like_a_command(capsys: Capture) -> None:
    assert 'write ./pack' in refusal('neobackup pack', capsys)
    Path('list').mkdir()
    for directory in './pack', 'list', 'backup', 'full', 'standby':
        assert backup_options.parser().parse_args([directory]).directory == directory
