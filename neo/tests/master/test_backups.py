"""The primary knows when the last backup was made, and has storages keep that."""
from typing import Any

from pytest import approx

from neo.protocol.packets import BackupKept, DescribeIds, Error, KeepBackup, ReportBackup
from neo.protocol.types import MAX_ID, Backup, ErrorCode

from .conversation import running


def known(admin: Any) -> Any:
    admin.say(DescribeIds())
    found, _ = admin.take(DescribeIds.Answer)
    return found.backup


def test_it_is_answered_when_storages_keep_it_and_one_at_a_time() -> None:
    talk, storages = running(2)
    client, other, admin = talk.client(), talk.client(), talk.admin()
    assert known(admin) is None
    client.say(ReportBackup(0, 60))
    other.say(ReportBackup(0, 0))
    assert other.take(Error)[0].error == ErrorCode.NOT_READY
    for storage in storages:
        assert not client.hears(ReportBackup.Answer)
        storage.reply(KeepBackup)
    client.take(ReportBackup.Answer)
    assert known(admin) == ((0, approx(talk.now - 60, abs=1)), 60, 0, '')


def test_the_latest_one_counts_unless_it_can_not_be() -> None:
    talk, (storage,) = running()
    client, admin = talk.client(), talk.admin()
    for age in 500, 100, 300, -86400:
        storage.say(BackupKept(Backup(0, talk.now - age)))
    client.say(ReportBackup(1, 0))
    assert 'after the last transaction' in client.take(Error)[0].message
    client.say(ReportBackup(0, MAX_ID))
    assert storage.take(KeepBackup)[0].backup.time == approx(talk.now - 100, abs=1)
    assert known(admin)[1] == 100


def test_a_report_counts_although_its_client_has_left() -> None:
    talk, (storage,) = running()
    gone, other = talk.client(), talk.client()
    gone.say(ReportBackup(0, 60))
    gone.leave()
    storage.reply(KeepBackup)
    assert known(talk.admin())[1] == 60
    other.say(ReportBackup(0, 0))
    storage.reply(KeepBackup)
    assert other.hears(ReportBackup.Answer)
