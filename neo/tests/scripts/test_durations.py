"""Durations as people type and read them."""

import pytest

from neo.cluster.durations import period_words, seconds_in
from neo.scripts import neobackup, neoctl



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


@pytest.mark.parametrize('name', ['keep-history', 'blob-grace', 'collect-every'])
def test_a_setting_that_removes_data_refuses_a_bare_m(name: str,
                                                      capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        neoctl.main(['set', name, '-y', '6m'])
    assert 'For 6 minutes, write 6min. For 6 months, write 180d' in capsys.readouterr().err


def test_a_setting_that_removes_nothing_takes_a_bare_m() -> None:
    options = neoctl.shared_parser().parse_args(['set', 'rebuild-after', '30m'])
    assert options.period.seconds == 1800
