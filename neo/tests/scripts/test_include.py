"""Configuration files that include others."""
from pathlib import Path
from typing import Any

import pytest

from neo.configuration.conf_syntax import UsageError, parse_sections
from neo.configuration.options import ADMIN, MASTER, STORAGE, defaults_of, read

MAIN = """\
[DEFAULT]
cluster = c
[include]
files = local.conf, missing.conf conf.d/*.conf  # not neo.conf
[master]
[storage_1]
readers = 2
wait = 5
[storage_1 on db1 db2]
fill-rate = 1
"""


@pytest.fixture(autouse=True)
def main_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path('etc').mkdir()
    Path('etc/neo.conf').write_text(MAIN)


def with_local(local: str | None, daemon: str = STORAGE, section: str = 'storage_1') -> Any:
    if local is not None:
        Path('etc/local.conf').write_text(local)
    chosen = ['-s', section] if daemon == STORAGE else []
    return read(daemon, '', ['-f', 'etc/neo.conf', '--hostname', 'db1', *chosen])


def test_missing_files_are_ignored() -> None:
    options = with_local(None)
    assert (options.readers, options.settings.hints) == (2, [])


def test_precedence_and_sources() -> None:
    options = with_local('[DEFAULT]\nwait = 9\nverbose = yes\n[storage_1]\nreaders = 3\n'
                         '[storage_1 on db1]\nfill-rate = 2\n')
    assert (options.readers, options.wait, options.verbose, options.fill_rate) == (3, 5, True, 2e6)
    report = [' '.join(line.split()) for line in options.settings.report(defaults_of(options))]
    assert {'readers = 3 (etc/local.conf: [storage_1])', 'wait = 5 (etc/neo.conf: [storage_1])',
            'not used: etc/local.conf: [DEFAULT] wait: etc/neo.conf: [storage_1] overrides it'
            } <= set(report)


def test_later_files_override_earlier_ones() -> None:
    Path('etc/conf.d').mkdir()
    for name, readers in ('b.conf', 5), ('a.conf', 4), ('c.conf~', 6):
        Path('etc/conf.d', name).write_text('[storage_1]\nreaders = %d\n' % readers)
    assert with_local('[storage_1]\nreaders = 3\n').readers == 5


def test_a_new_section_is_added() -> None:
    options = with_local('[storage_2]\nreaders = 7\n', section='storage_2')
    assert (options.readers, options.cluster, options.settings.hints) == (7, 'c', [])


@pytest.mark.parametrize('local, daemon, message', [
    ('[storage_1]\nreaders = x\n', STORAGE, r'\[storage_1\] readers: .x. is not a number'),
    ('[DEFAULT]\nreader = 1\n', MASTER, 'did you mean readers'),
    ('readers = 1\n', STORAGE, 'line 1 is before the first section'),
    ('[include]\nfiles = more.conf\n', STORAGE, 'cannot include others'),
    ('[storage]\nreaders = 1\n', STORAGE, r'whose section is \[storage_1\]'),
    ('[Storage_1]\nreaders = 1\n', STORAGE, r'as \[storage_1\]'),
    ('[Admin]\n', ADMIN, r'as \[admin\]')])
def test_errors_name_the_included_file(local: str, daemon: str, message: str) -> None:
    with pytest.raises(UsageError, match='^etc/local.conf: .*' + message):
        with_local(local, daemon)


def test_an_unreadable_file_is_an_error() -> None:
    Path('etc/local.conf').mkdir()
    with pytest.raises(UsageError, match='etc/local.conf: Is a directory'):
        with_local(None)


@pytest.mark.parametrize('header', ['storage', 'Admin', 'admin', 'storge_1', 'alerts', 'Include'])
def test_other_nodes_report_a_section_that_nobody_reads(header: str) -> None:
    [hint] = with_local('[%s]\n' % header, MASTER).settings.hints
    assert hint.startswith('etc/local.conf: [%s] is ignored' % header)


def test_parse_sections() -> None:
    assert [*parse_sections('x', b'[include]\nfiles = y\n[DEFAULT]\nFill_Rate = 1\n').items()] == [
        ('DEFAULT', {'fill-rate': '1'}), ('include', {'files': 'y'})]
