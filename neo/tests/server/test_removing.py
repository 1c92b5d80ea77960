"""When a server lets `neobackup --remove` continue."""
from ...protocol.types import Backup, BackupAge
from ...server.backups.removing import why_not_now
from ..cluster.test_health import described


def test_only_a_running_site_with_a_backup_removes_an_old_one() -> None:
    facts = {'is_busy': False, 'needs_decision': False}
    site = described()
    assert 'no complete backup' in why_not_now(facts, site)
    site.backup = BackupAge(Backup(5, 0.), 1, 0)
    assert why_not_now(facts, site) == ''
    assert 'not running' in why_not_now(facts, None)
    assert 'another command' in why_not_now(facts | {'is_busy': True}, site)
    assert 'decision' in why_not_now(facts | {'needs_decision': True}, site)
    site.table = site.table._replace(restoring=True)
    assert 'has not finished' in why_not_now(facts, site)
