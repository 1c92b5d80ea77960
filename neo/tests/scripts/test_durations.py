"""Durations as people type and read them."""
import os
import pty
import subprocess
import sys

import pytest

from neo.cluster.durations import period_words, seconds_in
from neo.scripts import neobackup, neoctl

from ..daemons import Cluster


@pytest.mark.parametrize('typed, words', [
    ('6m', '6 minutes'), ('6min', '6 minutes'), ('60sec', '1 minute'), ('90s', '90 seconds'),
    ('26 hours', '26 hours'), ('2w', '14 days'), ('0d', '0')])
def test_words(typed: str, words: str) -> None:
    seconds = seconds_in(typed)
    assert seconds is not None and period_words(seconds) == words


@pytest.mark.parametrize('name', ['keep-history', 'blob-grace'])
@pytest.mark.parametrize('typed, days', [('6M', 180), ('6mo', 180), ('1 month', 30), ('2y', 730)])
def test_months_and_years_are_refused_with_advice(name: str, typed: str, days: int,
                                                  capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        neoctl.main(['set', name, typed])
    assert 'write %dd' % days in capsys.readouterr().err


def test_a_backup_is_not_kept_for_minutes(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        neobackup.parse(['directory', '--keep', '6m'])
    assert 'For 6 months, write 180d' in capsys.readouterr().err


def on_a_terminal(address: str, typed: str, *arguments: str) -> tuple[str, int]:
    ours, theirs = pty.openpty()
    os.write(ours, typed.encode())
    command = [sys.executable, '-m', 'neo.scripts.neoctl', '-a', address, *arguments]
    try:
        status = subprocess.call(command, stdin=theirs, stdout=theirs, stderr=theirs, timeout=60)
        return os.read(ours, 1 << 16).decode(), status
    finally:
        os.close(ours)
        os.close(theirs)


@pytest.mark.release
def test_minutes_in_settings_that_delete_data(capsys: pytest.CaptureFixture[str]) -> None:
    with Cluster(admin=True) as cluster:
        address = str(cluster.admin_port)
        for name in 'keep-history', 'blob-grace', 'collect-every':
            output, status = on_a_terminal(address, 'no\n', 'set', name, '6m')
            assert status == 1 and 'Do you mean 6 minutes?' in output and 'write 180d' in output
        assert '6 minutes' not in cluster.ctl('print', 'summary')[0]
        for typed, arguments in ('yes\n', ['6m']), ('', ['-y', '6m']), ('', ['6min']):
            output, status = on_a_terminal(address, typed, 'set', 'blob-grace', *arguments)
            assert not status and 'blob-grace is 6 minutes' in output
            assert ('Do you mean' in output) == bool(typed)
        assert not neoctl.main(['-a', address, 'set', 'keep-history', '6m'])
        output, errors = capsys.readouterr()
        assert 'keep-history is 6 minutes' in output and '6 minutes, not months' in errors
        assert 'keep-history 6 minutes' in cluster.ctl('print', 'summary')[0]
        assert '"value": "6m"' in cluster.ctl('--json', 'print', 'summary')[0]
