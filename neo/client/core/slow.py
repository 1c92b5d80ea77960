"""Commits and reads for which the application has waited for long: the log names them, and the
primary is told when it asks."""
from __future__ import annotations

from collections import deque
from math import inf
from typing import Any

from ...cluster.references import class_name
from ...protocol.limits import MAX_NAME, SLOW_OF_CLIENT
from ...protocol.types import SlowOperation, Spent, as_label

PAUSE = 1.0                     # seconds between two lines of the log
MB = 1e6
SHOWN = 0.005                   # seconds: a part that took less would read 0.00 s
NOTHING = Spent(0, 0, 0)


class Slow:
    """Those that have taken `after` seconds; 0: none."""

    def __init__(self, after: float) -> None:
        self.after = after or inf
        self._latest: deque[SlowOperation] = deque(maxlen=SLOW_OF_CLIENT)
        self._said = -inf               # when the log has named one …
        self._unsaid = 0                # … and how many it has not since

    def take(self) -> tuple[SlowOperation, ...]:
        """The last ones that have not been taken yet."""
        latest = tuple(self._latest)
        self._latest.clear()
        return latest

    def commit(self, client: Any, transaction: Any, finish: float | None = None,
               slowest: str | None = None, lock: float = 0.0, spent: Spent | None = None,
               failure: str = '') -> None:
        """`finish` are the seconds since that was sent; None: it was not, and never will be.  To
        make it durable, the storage that was the `slowest` took `lock` seconds, and has `spent`
        them so; None: nobody has said so.  `failure` says how a failed finish ended."""
        before = transaction.took
        size = ' %.1f MB' % (transaction.size / MB) if transaction.size >= MB else ''
        storage, voting = transaction.last_vote
        behind, waited = transaction.behind
        where = '%.2f s to store%s and vote' % (before, size)
        if transaction.without:
            where += ', without ' + ', '.join(transaction.without)
        cut_off = [id for id, part in transaction.parts.items()
                   if part.is_cut_off() and client.links.is_troubled(id)]
        if finish is None and cut_off:
            where += ', no answer from ' + ', '.join(cut_off)
        elif storage is not None:
            where += ', %s last' % storage + _parts(
                before, (voting or NOTHING)._replace(lock=waited), behind,
                bool(transaction.without or transaction.waited))
        where += '; not committed' if finish is None else '; %.2f s to finish' % finish
        if slowest is not None:
            where += ', %.2f s of it on %s' % (lock, slowest) + _parts(lock, spent)
        if failure:
            where += '; ' + failure
        _, user, description, _ = transaction.metadata
        self._add(client, 'commit', SlowOperation(
            client.now, '', int((before + (finish or 0)) * 1e6), None, '', as_label(user),
            as_label(description), where[:MAX_NAME]))

    def read(self, client: Any, load: Any, seconds: float) -> None:
        """A LoadObject."""
        _, _, encoding, _, data, _ = load.result
        where = 'with others' if load.peer is None else 'from %s' % load.peer.id
        if load.tried:
            where += ', after %s' % ', '.join(sorted(load.tried))
        if load.peer is not None:
            where += _parts(seconds, load.spent, missed=bool(load.tried or load.waited))
        name = class_name(encoding, data)
        self._add(client, 'read of object %#x%s' % (load.id, name and ' (%s)' % name),
                  SlowOperation(client.now, '', int(seconds * 1e6), load.id, name, '', '',
                                where[:MAX_NAME]))

    def _add(self, client: Any, what: str, slow: SlowOperation) -> None:
        self._latest.append(slow)
        if client.now - self._said < PAUSE:
            self._unsaid += 1
            return
        by = ''.join([', %s %r' % (name, text) for name, text in (
            ('user', slow.user), ('description', slow.description)) if text])
        others = '; %d more before' % self._unsaid if self._unsaid else ''
        client.log('slow %s: %.2f s (%s)%s%s', what, slow.microseconds / 1e6, slow.where, by,
                   others)
        self._said, self._unsaid = client.now, 0


def _parts(seconds: float, spent: Spent | None, behind: str | None = None,
           missed: bool = False) -> str:
    """Where these seconds went.  What no storage has measured was spent on the way, or waiting for
    a turn, unless nodes were `missed`.  Whatever storages claim, the parts are not more than the
    whole."""
    lock, disk, fsync = [it / 1e6 for it in spent or NOTHING]
    found = []
    for name, part in {'for a lock of %s' % (behind or 'others'): lock, 'disk': disk,
                       'fsync': fsync,
                       'for missing nodes' if missed else 'network or queue': inf}.items():
        part = min(part, seconds)
        seconds -= part
        if part >= SHOWN:
            found.append('%.2f s %s' % (part, name))
    return ': ' + ', '.join(found) if found else ''
