"""Objects that refer to each other, and a model of them: packs change nothing that is reached."""
import random
from collections.abc import Iterator
from contextlib import closing
from typing import Any

import transaction
import ZODB
from persistent.mapping import PersistentMapping
from persistent.timestamp import TimeStamp
from transaction.interfaces import TransientError
from ZODB.POSException import POSKeyError
from ZODB.utils import p64, u64

from ...client.Storage import Storage

Model = dict[int, tuple[int, dict[str, int]]]   # number -> its value, and what it refers to

SMALL, LARGE = 20, 80           # objects: below it grows, above it shrinks
KEPT = 50                       # models of the past, and objects that nothing refers to


def read(root: Any) -> tuple[Model, set[int]]:
    """What is reached from there, and the oids of that."""
    found, oids, left = {}, set(), [root]
    while left:
        node = left.pop()
        if node['number'] not in found:
            links = {key: other for key, other in node.items() if key.startswith('to ')}
            found[node['number']] = node['value'], {
                key: other['number'] for key, other in links.items()}
            if node._p_oid is not None:
                oids.add(u64(node._p_oid))
            left += links.values()
    return found, oids


class Graph:
    """One connection changes it; what was committed is in `model`."""

    def __init__(self, storage: Storage, rnd: random.Random) -> None:
        self._random = rnd
        self._db = ZODB.DB(storage)
        self._manager = transaction.TransactionManager()
        self._connection = self._db.open(self._manager)
        self._last = 0                  # number given
        self._cut: list[Any] = []       # objects that nothing refers to, or nothing did
        self.model: Model = {}
        self.past: list[tuple[int, float, Model]] = []      # (tid, when, what was there)
        self.retries = 0
        self._connection.root()['graph'] = self._made()
        self._commit()

    def close(self) -> None:
        self._manager.abort()
        self._connection.close()

    @property
    def root(self) -> Any:
        return self._connection.root()['graph']

    def _made(self) -> Any:
        self._last += 1
        return PersistentMapping(number=self._last, value=0)

    # -- changes --------------------------------------------------------------------------------
    def step(self) -> None:
        """Some changes in one transaction, which may fail and leave all as it was."""
        cut = list(self._cut)
        try:
            self._manager.begin()
            for _ in range(self._random.randrange(1, 4)):
                self._change()
            self._commit()
        except (TransientError, POSKeyError):
            # An object that nothing refers to may be gone: who writes to it is told.
            self._manager.abort()
            self._cut = cut
            if self._cut:
                self._cut.pop(self._random.randrange(len(self._cut)))
            self.retries += 1

    def _commit(self) -> None:
        model, _ = read(self.root)
        self._manager.commit()
        self.model = model
        # This raises POSKeyError while a pack has yet to restore an object that was linked again.
        assert read(self.root)[0] == model
        tid = self.root._p_serial if not self.past else self._db.storage.lastTransaction()
        self.past.append((u64(tid), TimeStamp(tid).timeTime(), self.model))
        del self.past[:-KEPT]

    def _nodes(self) -> list[Any]:
        nodes: dict[int, Any] = {}
        left = [self.root]
        while left:
            node = left.pop()
            if node['number'] not in nodes:
                nodes[node['number']] = node
                left += [other for key, other in node.items() if key.startswith('to ')]
        return [nodes[number] for number in sorted(nodes)]

    def _change(self) -> None:
        rnd, nodes = self._random, self._nodes()
        node = rnd.choice(nodes)
        links = sorted(key for key in node if key.startswith('to '))
        kind = rnd.random() * (1 if len(nodes) > SMALL else .4)
        node['value'] += 1
        if kind < .4 and len(nodes) < LARGE:
            new = self._made()
            node['to %d' % new['number']] = new
        elif kind < .5:
            other = rnd.choice(nodes)
            node['to %d' % other['number']] = other
        elif kind < .7 and self._cut:
            back = self._cut.pop(rnd.randrange(len(self._cut)))
            back['value'] += 1          # so that it is compared: it may have been packed
            node['to %d' % back['number']] = back
        elif links:
            self._cut.append(node.pop(rnd.choice(links)))
            del self._cut[:-KEPT]

    # -- what has to be there -------------------------------------------------------------------
    def check(self, db: ZODB.DB, packed: float) -> set[int]:
        """Somebody else finds what the model has, now and at each moment after the last pack; the
        oids of what is there now."""
        with db.transaction() as connection:
            found, oids = read(connection.root()['graph'])
        assert found == self.model, list(differences(found, self.model))
        for tid, when, model in self.past:
            if when > packed:
                with closing(db.open(at=p64(tid))) as connection:
                    then, _ = read(connection.root()['graph'])
                assert then == model, (tid, list(differences(then, model)))
        return oids


def differences(found: Model, expected: Model) -> Iterator[str]:
    for number in sorted(found.keys() | expected.keys()):
        if found.get(number) != expected.get(number):
            yield 'object %d is %s, and should be %s' % (
                number, found.get(number), expected.get(number))
