"""`neoctl replace-zeo` checks which file ZEO serves, who runs Zope, and by which path."""
import os
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from threading import Event

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.utils import u64

from ...configuration.conf_syntax import UsageError
from ...setup.commands.replace_zeo import next_step
from ...setup.served_file import last_tid
from ..needs import CLUSTER, need, need_package
from .zeo_sites import (
    CLIENT, INCLUDED, MAIN, PROGRAM, UNIT, ZEO_CONF, choose, pip_site, port, write_all)

REAL_CONF = ZEO_CONF.replace('8100', '127.0.0.1:8100').replace('<runner>\n</runner>\n', '')
OLD_CONF = REAL_CONF.replace('Data.fs', 'Old.fs')
RUN_REAL = 'runzeo -C ROOT/real.conf\n'
DROP_IN = UNIT + '.d/override.conf'
OWN_CONF = {'pip': 'site/zeo.conf', 'buildout': 'site/parts/zeo/etc/zeo.conf'}
layouts = pytest.mark.parametrize('layout', OWN_CONF)


def commit(path: Path) -> None:
    with closing(ZODB.DB(str(path))) as db, db.transaction() as connection:
        connection.root.text = path.name


def site(root: Path, layout: str, own_conf: str, files: dict[str, str]) -> None:
    """Data.fs is in use, and began as a copy of Old.fs."""
    files = {OWN_CONF[layout]: own_conf, 'real.conf': REAL_CONF, 'old.conf': OLD_CONF, **files}
    if layout == 'pip':
        pip_site(root, files)
    else:
        write_all(root, {'site/parts/instance/etc/zope.conf': MAIN % CLIENT,
                         'site/bin/instance': '#!/opt/zope/bin/python\n', **files})
    commit(root / 'Old.fs')
    for path in root.glob('Old.fs*'):
        os.utime(path, (1e9, 1e9))
    (root / 'Data.fs').write_bytes((root / 'Old.fs').read_bytes())
    commit(root / 'Data.fs')


def chosen(root: Path) -> tuple[str, str | None]:
    choice, _ = choose(root)
    return Path(choice.server.data_fs).name, choice.doubt


@layouts
@pytest.mark.parametrize('files', [
    {PROGRAM: '[program:zeo]\ncommand = ' + RUN_REAL},
    {UNIT: '[Service]\nExecStart=runzeo -C ROOT/old.conf\n',
     DROP_IN: '[Service]\nExecStart=\nExecStart=' + RUN_REAL},
    {'usr/lib/systemd/system/zeo.service': 'ExecStart=runzeo -C ROOT/old.conf\n',
     UNIT: 'ExecStart=' + RUN_REAL},
    {'usr/lib/systemd/system/zeo.service': 'ExecStart=runzeo -C real.conf\n',
     DROP_IN: '[Service]\nWorkingDirectory=ROOT\n'},
    {'etc/supervisord.conf': '[include]\nfiles = ../opt/*.ini\n',
     'opt/zeo.ini': '[program:zeo]\ncommand = runzeo -C %(here)s/../real.conf ; moved\n'},
    {'site/parts/supervisor/supervisord.conf': '[program:zeo]\ncommand = ROOT/start fg\n',
     'start': '#!/bin/sh\n# ROOT/old.conf\nFILE="ROOT/real.conf"\nexec runzeo -C "$FILE"\n'}])
def test_the_service_of_a_stopped_server_decides(tmp_path: Path, layout: str,
                                                 files: dict[str, str]) -> None:
    site(tmp_path, layout, OLD_CONF, files)
    assert chosen(tmp_path) == ('Data.fs', None)


@layouts
@pytest.mark.parametrize('files, doubt', [
    ({}, 'no service'),
    ({UNIT: 'ExecStart=runzeo -C ROOT/old.conf'}, 'may also serve'),
    ({UNIT: 'ExecStart=' + RUN_REAL, DROP_IN: 'ExecStart=\nExecStart=runzeo -C $CONF'},
     'zeo.service may serve another'),
    ({UNIT: 'ExecStart=' + RUN_REAL, PROGRAM: 'command = runzeo -C ROOT/old.conf'},
     'Old.fs (last commit: 20')])
def test_doubt_is_no_refusal(tmp_path: Path, layout: str, files: dict[str, str],
                             doubt: str) -> None:
    site(tmp_path, layout, REAL_CONF, files)
    name, found = chosen(tmp_path)
    assert name == 'Data.fs' and doubt in str(found)


def open_old_file_last(root: Path) -> None:
    later = (root / 'Data.fs.index').stat().st_mtime + 1
    os.utime(root / 'Old.fs.lock', (later, later))


@layouts
def test_a_later_commit_elsewhere_is_a_question(tmp_path: Path, layout: str) -> None:
    """Either the site was rolled back to Old.fs, or a leftover service has opened that file."""
    site(tmp_path, layout, REAL_CONF, {UNIT: 'ExecStart=runzeo -C ROOT/old.conf'})
    open_old_file_last(tmp_path)
    choice, _ = choose(tmp_path)
    offered = [Path(it.data_fs).name for it in (choice.server, *choice.others)]
    assert offered == ['Old.fs', 'Data.fs']
    assert choice.needs_answer and 'Data.fs (last commit: 20' in str(choice.doubt)


@layouts
def test_a_newer_copy_outside_the_site_is_a_question(tmp_path: Path, layout: str) -> None:
    """Data.fs may belong to a staging site, since a service also runs the site's own file."""
    site(tmp_path, layout, OLD_CONF, {UNIT: 'ExecStart=runzeo -C ROOT/' + OWN_CONF[layout],
                                      PROGRAM: '[program:zeo]\ncommand = ' + RUN_REAL})
    choice, _ = choose(tmp_path)
    assert choice.needs_answer and 'Old.fs' in str(choice.doubt)


@layouts
def test_an_obscure_leftover_stops_no_script(tmp_path: Path, layout: str) -> None:
    site(tmp_path, layout, OLD_CONF, {
        'site/leftover.conf': REAL_CONF,
        'site/supervisord.conf': '[program:zeo]\ncommand = runzeo -C ROOT/site/leftover.conf'})
    open_old_file_last(tmp_path)
    choice, _ = choose(tmp_path)
    assert choice.server.data_fs == str(tmp_path / 'Old.fs')
    assert choice.doubt and not choice.needs_answer


@pytest.mark.parametrize('files', [
    {'usr/lib/systemd/system/old.service': 'ExecStart=runzeo -a 8100 -f ROOT/Gone.fs'},
    {'site/supervisord.conf': '[program:zeo]\ncommand = runzeo -C ROOT/gone.conf'},
    {UNIT: 'ExecStart=ROOT/start', 'start': '#!/bin/sh\nexec runzeo -C ROOT/gone.conf\n'}])
def test_an_unusable_leftover_is_no_refusal(tmp_path: Path, files: dict[str, str]) -> None:
    site(tmp_path, 'pip', REAL_CONF, {'gone.conf': REAL_CONF.replace('Data', 'Gone'), **files})
    name, doubt = chosen(tmp_path)
    assert name == 'Data.fs' and 'may serve another file' in str(doubt)


@pytest.mark.parametrize('unit, conf', [
    (UNIT, 'two.conf'), ('usr/lib/systemd/system/zeo.service', 'site/zeo2.conf')])
def test_an_abandoned_file_does_not_replace_an_unusable_one(tmp_path: Path, unit: str,
                                                            conf: str) -> None:
    site(tmp_path, 'pip', OLD_CONF, {conf: REAL_CONF + '<mappingstorage 2>\n</mappingstorage>\n',
                                     unit: 'ExecStart=runzeo -C ROOT/' + conf})
    with pytest.raises(UsageError, match='2 storages'):
        chosen(tmp_path)


def test_another_site_may_have_the_same_port(tmp_path: Path) -> None:
    site(tmp_path, 'buildout', OLD_CONF, {
        UNIT: 'ExecStart=runzeo -a 127.0.0.2:8100 -f ROOT/Data.fs',
        PROGRAM: 'command = runzeo -C ROOT/old.conf'})
    assert chosen(tmp_path) == ('Old.fs', None)


@contextmanager
def running(conf: Path, address: str | tuple[str, int] | None = None) -> Iterator[None]:
    need(CLUSTER)
    need_package('ZEO')
    import ZEO
    with subprocess.Popen([sys.executable, '-m', 'ZEO.runzeo', '-C', conf]) as server:
        try:
            ZEO.client(address or ('127.0.0.1', int(port())), read_only=True).close()
            yield
        finally:
            server.kill()


@layouts
def test_a_running_server_rules_a_file_out(tmp_path: Path, layout: str) -> None:
    """ZEO was started by hand, and its file is still an exact copy of the abandoned one."""
    site(tmp_path, layout, OLD_CONF, {})
    (tmp_path / 'Data.fs.index').unlink()
    (tmp_path / 'Data.fs').write_bytes((tmp_path / 'Old.fs').read_bytes())
    with running(tmp_path / 'real.conf'), pytest.raises(UsageError, match='does not serve .*Old'):
        chosen(tmp_path)
    with pytest.raises(UsageError, match='does not serve .*Old.* Put a link'):
        chosen(tmp_path)
    (tmp_path / 'site/zeo-in-use.conf').symlink_to(tmp_path / 'real.conf')
    assert chosen(tmp_path)[0] == 'Data.fs'


def test_commits_during_the_check_change_nothing(tmp_path: Path) -> None:
    def keep_committing(db: ZODB.DB) -> None:
        with closing(db):
            while not is_over.is_set():
                with db.transaction() as connection:
                    connection.root.text = 'busy'
    site(tmp_path, 'pip', OLD_CONF, {'site/zeo2.conf': REAL_CONF})
    is_over = Event()
    with running(tmp_path / 'real.conf'), ThreadPoolExecutor() as pool:
        import ZEO
        writers = [pool.submit(keep_committing, db) for db in (
            ZEO.DB(('127.0.0.1', int(port()))), ZODB.DB(str(tmp_path / 'Old.fs')))]
        try:
            for _ in range(20):
                assert chosen(tmp_path) == ('Data.fs', None)
        finally:
            is_over.set()
        for writer in writers:
            writer.result()


def test_a_lock_alone_proves_nothing(tmp_path: Path) -> None:
    site(tmp_path, 'pip', OLD_CONF, {'site/zeo2.conf': REAL_CONF})
    with running(tmp_path / 'real.conf'), closing(ZODB.DB(str(tmp_path / 'Old.fs'))):
        assert chosen(tmp_path) == ('Data.fs', None)


@pytest.mark.parametrize('change', [
    ('', ''), ('blob-dir $VAR/blobs', 'read-only true'), ('127.0.0.1:8100', 'ROOT/zeo.sock')])
def test_the_answer_of_a_running_server_lasts(tmp_path: Path, change: tuple[str, str]) -> None:
    site(tmp_path, 'pip', REAL_CONF.replace(*change), {
        UNIT: 'ExecStart=runzeo -C ROOT/old.conf',
        'site/instance/etc/zope.conf': (MAIN % CLIENT).replace(*change)})
    socket = str(tmp_path / 'zeo.sock') if 'sock' in change[1] else None
    with running(tmp_path / 'site/zeo.conf', socket):
        assert chosen(tmp_path) == ('Data.fs', None)
    choice, _ = choose(tmp_path)
    assert choice.server.data_fs == str(tmp_path / 'Data.fs')
    assert not choice.others and not choice.needs_answer


def test_a_pack_may_remove_the_last_commit(tmp_path: Path) -> None:
    site(tmp_path, 'pip', OLD_CONF, {UNIT: 'ExecStart=' + RUN_REAL})
    with running(tmp_path / 'real.conf'):
        import ZEO
        with closing(ZEO.DB(('127.0.0.1', int(port())))) as db:
            with db.transaction() as connection:
                connection.add(PersistentMapping())     # nothing refers to it
            db.pack()
            assert last_tid(str(tmp_path / 'Data.fs')) < u64(db.lastTransaction())
        assert chosen(tmp_path) == ('Data.fs', None)


@pytest.mark.parametrize('files, restart, expected, needs_answer', [
    ({'site/zeo2.conf': OLD_CONF}, True, 'Old.fs', True),
    ({UNIT: 'ExecStart=runzeo -C ROOT/old.conf'}, True, 'Old.fs', True),
    ({}, True, 'Data.fs', False),
    ({}, False, 'Old.fs', True)], ids=['own', 'service', 'unknown', 'edited'])
def test_an_outdated_answer_proves_nothing(tmp_path: Path, files: dict[str, str], restart: bool,
                                           expected: str, needs_answer: bool) -> None:
    """Between two runs, ZEO is restarted on another file, or only its configuration is edited."""
    site(tmp_path, 'pip', REAL_CONF, files)
    with running(tmp_path / 'site/zeo.conf'):
        assert chosen(tmp_path) == ('Data.fs', None)
    if restart:
        with running(tmp_path / 'old.conf'):
            pass
    else:
        write_all(tmp_path, {'site/zeo.conf': OLD_CONF,
                             UNIT: 'ExecStart=runzeo -C ROOT/site/zeo.conf'})
    choice, _ = choose(tmp_path)
    assert choice.server.data_fs == str(tmp_path / expected)
    assert choice.doubt and choice.needs_answer == needs_answer


def test_a_ruled_out_file_may_come_into_use(tmp_path: Path) -> None:
    site(tmp_path, 'pip', OLD_CONF, {})
    with running(tmp_path / 'real.conf'), pytest.raises(UsageError, match='does not serve'):
        chosen(tmp_path)
    with running(tmp_path / 'old.conf'):
        pass
    assert choose(tmp_path)[0].needs_answer     # a leftover service would open it too
    commit(tmp_path / 'Old.fs')
    assert not choose(tmp_path)[0].needs_answer


def test_the_file_of_a_standalone_instance_is_not_offered(tmp_path: Path) -> None:
    """The instances to switch were chosen for the likely file."""
    standalone = MAIN % '<filestorage>\npath ROOT/Old.fs\n</filestorage>\n'
    site(tmp_path, 'pip', REAL_CONF, {'site/zeo2.conf': OLD_CONF,
                                      'site/other/etc/zope.conf': standalone})
    choice, _ = choose(tmp_path)
    assert choice.server.data_fs == str(tmp_path / 'Data.fs')
    assert choice.needs_answer and not choice.others


def test_instances_with_a_server_each(tmp_path: Path) -> None:
    site(tmp_path, 'pip', OLD_CONF.replace('8100', '1'), {
        UNIT: 'ExecStart=' + RUN_REAL,
        'site/other/etc/zope.conf': MAIN % CLIENT.replace('8100', '1')})
    with pytest.raises(UsageError, match='has several databases'):
        chosen(tmp_path)


# -- who runs Zope --------------------------------------------------------------------------------
RUNWSGI = 'ROOT/site/.venv/bin/runwsgi ROOT/site/instance/etc/zope.ini\n'
ZOPE_UNIT = 'etc/systemd/system/zope.service'


@pytest.mark.parametrize('layout, files, starter', [
    ('pip', {PROGRAM: '[program:zope]\nuser = daemon\ncommand = ' + RUNWSGI}, 'daemon'),
    ('pip', {ZOPE_UNIT: 'User=nobody\nExecStart=' + RUNWSGI,
             ZOPE_UNIT + '.d/user.conf': 'User=daemon'}, 'daemon'),
    ('pip', {ZOPE_UNIT: 'ExecStart=runuser -u daemon -- ' + RUNWSGI}, 'root'),
    ('pip', {ZOPE_UNIT: 'User=1\nExecStart=ROOT/start', 'start': '#!/bin/sh\nexec ' + RUNWSGI},
     'daemon'),
    ('buildout', {PROGRAM: '[program:zope]\nuser=daemon\ncommand=ROOT/site/bin/instance console\n'
                  '[program:job]\nuser=nobody\ncommand=ROOT/site/bin/instance run job.py'},
     'daemon')])
def test_the_key_goes_to_the_user_of_the_service(tmp_path: Path, layout: str,
                                                 files: dict[str, str], starter: str) -> None:
    site(tmp_path, layout, REAL_CONF, files)
    _, zopes = choose(tmp_path)
    zope, = zopes.each
    assert (zopes.user, zope.runner.user, zope.starter.user) == ('daemon', 'daemon', starter)
    assert not zopes.notes
    _, zopes = choose(tmp_path, user='nobody')
    assert zopes.notes == ["Zope's service runs as daemon, who cannot read the key of nobody"]


@pytest.mark.parametrize('place', [ZOPE_UNIT, 'usr/lib/systemd/system/zope.service'])
def test_a_leftover_does_not_hide_the_environment(tmp_path: Path, place: str) -> None:
    site(tmp_path, 'pip', REAL_CONF, {
        place: 'ExecStart=' + RUNWSGI, 'old/bin/runwsgi': '', 'old/bin/python': '',
        'site/supervisord.conf': '[program:zope]\ncommand=' + RUNWSGI.replace('site/.venv', 'old')})
    _, zopes = choose(tmp_path)
    assert zopes.python == str(tmp_path / 'site/.venv/bin/python')


def test_a_guessed_user_is_named(tmp_path: Path) -> None:
    site(tmp_path, 'pip', REAL_CONF, {})
    _, zopes = choose(tmp_path)
    assert 'the key goes to %s,' % tmp_path.owner() in zopes.notes[0]


def test_a_sandbox_is_named(tmp_path: Path) -> None:
    site(tmp_path, 'pip', REAL_CONF, {ZOPE_UNIT: 'ProtectSystem=strict\nExecStart=' + RUNWSGI})
    _, zopes = choose(tmp_path)
    assert 'zope.service was not tried' in zopes.notes[0]


# -- deployments ----------------------------------------------------------------------------------
@pytest.mark.parametrize('given, link, has_service', [
    ('site/live', 'live', False), ('site', 'current', False),
    ('site/releases/1', 'current', False), ('site/releases/1', 'live', True),
    ('site/live/instance', 'live', False)])
def test_the_line_keeps_the_link_to_the_release(tmp_path: Path, given: str, link: str,
                                                has_service: bool) -> None:
    files = {'site/releases/1/zeo.conf': ZEO_CONF}
    if has_service:
        files[ZOPE_UNIT] = 'ExecStart=' + RUNWSGI.replace('site', 'site/' + link)
    pip_site(tmp_path, files, 'site/releases/1/instance', 'site/releases/1/.venv')
    release = tmp_path / 'site' / link
    release.symlink_to('releases/1')
    _, zopes = choose(tmp_path, given)
    assert next_step(zopes, 'main', INCLUDED).endswith(
        '=%s/.venv/bin/python -m neo.scripts.setup.switch_zope %s/instance/etc/zope.conf'
        % (release, release))
