"""When a neoserver admits applications, given its volume and what its backup job reports."""
import random
import socket
from contextlib import closing

import pytest

from ...local.forked import Channel
from ...master.node import Master
from ...runtime.daemon.loop import Loop
from ...runtime.system.logs import Log
from ...scripts.server_processes import parser
from ...server import settings
from ...server.backups.admission import FIRST_LOOK, Admission
from ...server.supervision import notices
from ...server.volume import DATABASE, WAS_SET_ASIDE, Volume


@pytest.fixture
def start(tmp_path, backup):
    """A function that returns the Admission of a server that starts at the time 0."""
    directory = tmp_path / 'volume'
    directory.mkdir()

    def admission(*more, has_database=True, has_backup=True):
        if has_database:
            (directory / DATABASE).write_bytes(b'data')
        words = ['--dir', directory, '-c', 'main', '-b', '127.0.0.1:10100']
        if has_backup:
            words += ['--backup', backup]
        found, _ = settings.read(parser().parse_args([*map(str, words), *more]))
        return Admission(found, Volume(str(directory)), 0)
    return admission


def test_a_site_waits_for_the_first_look_but_not_for_a_store_that_hangs(start):
    admission = start()
    admission.tick(FIRST_LOOK - 1)
    assert 'is being looked at' in admission.refusal() and not admission.may_back_up
    admission.tick(FIRST_LOOK)
    assert not admission.refusal()


def test_a_restore_elsewhere_does_not_close_a_running_site(start):
    admission = start()
    admission.report({'verdict': 'WRITE'})
    admission.tick(1)
    assert admission.is_writer and not admission.needs_decision
    admission.report({'verdict': 'OUTDATED', 'is_suspect': True})
    assert not admission.refusal() and not admission.is_writer
    assert 'NOT backed up' in admission.problem() and admission.needs_decision


def test_the_wait_for_the_first_look_begins_when_the_cluster_runs(start):
    admission = start()
    admission.tick(FIRST_LOOK - 1)
    admission.report({'awaits_cluster': True})
    admission.tick(2 * FIRST_LOOK - 2)
    assert admission.refusal()
    admission.tick(2 * FIRST_LOOK - 1)
    admission.report({'awaits_cluster': True})
    assert not admission.refusal()


@pytest.mark.parametrize('report', [{'verdict': 'WAIT'}, {'is_up_to_date': True},
                                    {'problem': 'the store is down'}])
def test_a_volume_that_another_has_followed_waits_for_the_verdict(start, report):
    admission = start()
    admission.report({'is_suspect': True})
    admission.tick(2 * FIRST_LOOK)
    assert admission.refusal()
    admission.report(report)
    assert not admission.refusal()


def test_an_old_member_of_the_writing_cluster_waits_no_longer_than_any_other(start):
    admission = start()
    admission.report({'is_suspect': True})
    admission.report({'is_suspect': False})
    admission.tick(FIRST_LOOK)
    assert not admission.refusal()


@pytest.mark.parametrize('verdict, text', [('WATCH', 'has been silent'), ('OUTDATED', 'or a copy')])
def test_a_refusal_lasts_until_the_cluster_has_the_right(start, verdict, text):
    admission = start()
    admission.report({'verdict': verdict})
    admission.report({'problem': 'the store is down', 'is_up_to_date': True})
    admission.tick(2 * FIRST_LOOK)
    assert text in admission.refusal() and not admission.problem() and admission.needs_decision
    admission.report({'verdict': 'WAIT', 'problem': ''})
    assert not admission.refusal() and not admission.problem()


def test_a_place_that_was_emptied_is_a_warning_for_a_person(start):
    admission = start()
    admission.report({'verdict': 'EMPTIED'})
    assert not admission.refusal() and admission.needs_decision
    assert 'has vanished' in admission.problem()


def test_a_new_volume_still_awaits_its_restore_after_a_restart(start):
    start(has_database=False)
    admission = start()                 # the storage has created its database meanwhile
    admission.report({'problem': 'the store is down'})
    admission.tick(2 * FIRST_LOOK)
    assert 'cannot be read' in admission.refusal() and not admission.may_back_up
    assert 'create that directory' not in admission.refusal()
    admission.report({'problem': 'it does not exist', 'is_missing': True})
    admission.report({})
    assert 'create that directory' in admission.refusal()
    assert not admission.is_undecided
    admission.admit()
    assert not start().awaits_restore


@pytest.mark.parametrize('field', ['is_free', 'has_site'])
def test_a_new_volume_opens_if_the_backup_has_no_site_or_its_files_are_back(start, field):
    admission = start(has_database=False)
    assert admission.is_undecided and 'is being looked at' in admission.refusal()
    admission.report({'verdict': 'WRITE'})
    assert 'this volume is new' in admission.refusal()
    assert admission.needs_decision and not admission.is_undecided
    admission.report({field: True})
    assert not admission.refusal() and not start().awaits_restore


def test_without_a_backup_a_new_volume_opens_and_warns(start, monkeypatch):
    start(has_database=False)
    admission = start(has_backup=False)
    assert not admission.refusal() and '--backup' in admission.problem()
    monkeypatch.setenv('NEO_CONTAINER', 'yes')
    assert 'NEO_BACKUP' in admission.problem()


@pytest.mark.parametrize('report, has_backup, is_unchecked', [
    ({'problem': 'the store is down'}, True, True), ({'verdict': 'EMPTIED'}, True, True),
    ({'verdict': 'WRITE'}, True, False), ({'verdict': 'OUTDATED'}, True, False),
    ({}, False, False)])
def test_the_volume_notes_that_it_serves_without_its_backup(start, tmp_path, report, has_backup,
                                                            is_unchecked):
    admission = start(has_backup=has_backup)
    admission.report(report)
    admission.tick(1)
    volume = Volume(str(tmp_path / 'volume'))
    assert bool(volume.unchecked_since()) == is_unchecked
    volume.end_unchecked()
    admission.tick(2)
    assert volume.unchecked_since() is None


def test_the_watch_of_a_record_outlasts_the_job(start):
    admission = start()
    admission.report({'record': ['site', 7], 'record_since': 1})
    admission.report({'record': ['site', 7], 'record_since': 5})
    admission.report({})
    admission.tick(9)
    assert admission.watch == {'record': ['site', 7], 'seconds': 8}
    admission.report({'record': ['site', 8], 'record_since': 7})
    assert admission.watch == {'record': ['site', 8], 'seconds': 2}


def test_a_problem_of_the_job_is_a_warning(start):
    admission = start()
    admission.report({})
    admission.tick(FIRST_LOOK - 1)
    admission.report({})
    admission.tick(FIRST_LOOK)
    admission.report({'is_suspect': True})
    assert not admission.refusal() and not admission.problem()
    admission.report({'problem': 'the store is down'})
    assert admission.problem() == 'the site is not being backed up: the store is down'


def test_a_new_volume_that_joins_other_servers_awaits_no_restore(start):
    assert not start('--masters', '127.0.0.1:10200', has_database=False).refusal()


def test_a_master_refuses_applications_until_it_has_heard_from_the_server():
    master = Master(random.Random(1), 'main', ('127.0.0.1', 10100))
    ours, theirs = socket.socketpair()
    with ours, theirs, closing(Log('neomaster', None, False, False)) as log:
        loop = Loop(log)
        notices.attach_to_master(master, loop, Channel(theirs))
        loop.dispose()
    assert master.refusal


def test_an_emptied_volume_never_opens_by_itself(start, tmp_path):
    start()
    volume = Volume(str(tmp_path / 'volume'))
    aside = volume.set_aside()
    for admission in start(), start(has_backup=False):
        admission.report({'verdict': 'WRITE', 'is_free': True})
        assert aside in admission.refusal() and '--accept-data' not in admission.refusal()
    admission = start(has_backup=False)
    (volume.path / WAS_SET_ASIDE).unlink()
    assert 'has to be restarted' in admission.refusal() and not admission.is_undecided
