"""Keeps applications out of a new cluster whose site is in a backup
(docs/design/setup.md, "A new cluster beside an earlier backup")."""
from ....cluster.notes.declared import EARLIER_BACKUP, AwaitedBackup
from ....cluster.table.earlier_backup import EarlierBackup
from ....cluster.table.incomplete import ACCEPT, REASONS, is_partial
from ...notes import Notes
from ...tables import Tables
from ..commit.tids import Transactions
from .completeness import Completeness


class AwaitedRestore:
    """The note alone refuses nobody: the storage of a replaced machine reports it too, and a
    primary that does not know it never removes it."""

    def __init__(self, tables: Tables, transactions: Transactions, notes: Notes,
                 completeness: Completeness, term: int) -> None:
        self._tables = tables
        self._transactions = transactions
        self._notes = notes
        self._completeness = completeness
        self._term = term

    def backup(self) -> EarlierBackup | None:
        """Return the backup, if the cluster has never had complete data."""
        for noted in self._notes.read(EARLIER_BACKUP):
            if self._is_new(noted.confirmed):
                return EarlierBackup(noted.host, noted.location)
        return None

    def _is_new(self, confirmed: int) -> bool:
        table = self._tables.in_force
        if table.upstream is not None:
            return False
        # Up to the confirmed term, a truncation can only have abandoned a restore or a migration.
        if any(cut.last and not 0 < cut.term <= confirmed for cut in table.cuts):
            return False
        if not self._transactions.last_told:
            return True
        return confirmed > 0 and is_partial(self._completeness.reason)

    def refusal(self) -> str:
        """Return why applications cannot connect, and what to do, or ''."""
        backup = self.backup()
        if backup is None:
            return ''
        reason = self._completeness.reason
        if is_partial(reason):
            return ('applications are refused, because %s: let it finish, or repeat it. %s'
                    % (REASONS[reason], ACCEPT))
        return 'applications are refused, because ' + backup.advice()

    def review(self) -> None:
        """Confirm the note for this term, or remove it for good.  Call this when the term begins,
        and whenever the data may have become complete."""
        backup = self.backup()
        if backup is None:
            self.end()
        else:
            self._notes.put(EARLIER_BACKUP, AwaitedBackup(backup.host, backup.location, self._term))

    def end(self) -> None:
        self._notes.put(EARLIER_BACKUP)
