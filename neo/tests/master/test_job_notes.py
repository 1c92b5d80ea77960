"""The primary's notes of failed checks and of imports are bounded, and validated."""
from neo.cluster.notes.declared import FAILED_CHECKS, IMPORTED, Failure
from neo.master import last_backup
from neo.protocol.limits import MAX_NAME, MAX_TEXT
from neo.protocol.types import MAX_TID, Note
from neo.simulation.simulation import Simulation


def test_failures_are_bounded_and_expire() -> None:
    master = Simulation(storages=1).start().primary()
    for number in range(20):
        master.backups.checked('\n' * (MAX_NAME - 3) + '/%d' % number, passed=False)
    text = master.backups.failed_check()
    assert text.count('failed') == last_backup.MAX_FAILURES and '/19 ' in text
    assert len(text) <= MAX_TEXT
    expired = int(master.now) - last_backup.FAILURE_LIFETIME
    master.notes.put(FAILED_CHECKS, Failure('/retired', expired), Failure('/weekly', expired + 60))
    text = master.backups.failed_check()
    assert '/weekly' in text and '/retired' not in text


def test_the_mirror_that_was_checked_longest_ago_is_forgotten() -> None:
    backups = Simulation(storages=1).start().primary().backups
    for number in range(last_backup.MAX_FOUND):
        backups.set_found('/weekly', True)
        backups.set_found('/once/%d' % number, True)
    assert backups.was_found('/weekly') and backups.was_found('/once/1')
    assert not backups.was_found('/once/0')


def test_invalid_notes_are_ignored() -> None:
    master = Simulation(storages=1).start().primary()
    master.notes.put(FAILED_CHECKS, Failure('/x', 1 << 62))
    assert master.backups.failed_check() == ''
    for number, texts in (MAX_TID + 1, ('00',)), (1, ()):
        master.notes.learn((Note(IMPORTED.name, 0, 0, (number,), texts),))
        assert master.imports.last.written() == master.imports.last.remaining() == 0
