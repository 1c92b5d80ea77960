"""A model of elections, tables and changes of the masters, checked by random walks
(docs/design/masters.md).  It has one partition, and no messages: each step is one durable action of
one node.  Change those rules only together with this model; `tools/quorum-model` runs it.

A walk fails if
- a readable storage of the highest committed table lacks an acknowledged commit;
- two masters commit tables in one term;
- a primary claims to know all commits, and a later primary has acknowledged one;
- a master exits although no committed table has dropped it.
"""
from collections.abc import Iterable
from random import Random
from typing import NamedTuple

from ..cluster.nodes.quorum import agree, half, majority

Names = frozenset[str]
MASTERS = 'M1', 'M2', 'M3', 'M4'
# Each of these breaks one rule, and some walk must then fail.
PLANTS = {
    'promise': 'a voter promises one term to two candidates',
    'retracted': 'a master takes back its vote for itself, and goes on with its campaign',
    'minority': 'half of the voters elect a primary',
    'later': 'an election ignores tables that may have been committed',
    'joint': 'a table needs only half of its own voters',
    'pending': 'a commit ignores the readable cells of pending tables',
    'newcomer': 'the promise of any master counts, even if no table gives it a vote',
    'unlisted': 'a master leads although the newest table does not list it',
    'early': 'a primary acts as the only master before the drop of the others is committed',
    'late': 'a primary acts as the only master while it adds another one',
    'rumour': 'nodes pass on the list of a table that is not committed',
    'stale': 'a master believes any list that it hears, also an older one',
}
# action: the weights from which each walk chooses one
ACTIONS = {
    'cut': (1, 2), 'mend': (1, 2, 4), 'crash': (0, 1), 'campaign': (1, 2, 4), 'promise': (3, 6),
    'begin_term': (3, 6), 'write': (2, 6), 'commit_table': (4, 8), 'announce': (0, 1, 4),
    'outdate': (0, 1, 3), 'replicate': (1, 3), 'add': (0, 1, 3), 'drop': (0, 1, 3),
    'retract': (0, 1), 'enfranchise': (1, 3), 'gossip': (1, 4), 'transact': (2, 6),
    'synchronize': (1, 3)}
BROADCASTS = 'promise', 'write', 'announce', 'replicate', 'enfranchise'     # reach some nodes


class Violation(Exception):
    pass


class Table(NamedTuple):
    key: tuple[int, int]        # term, and number
    readable: Names
    voting: Names               # masters
    listed: Names               # empty: each master uses its configuration

    @property
    def voters(self) -> Names:
        return self.readable | self.voting


NO_TABLE = Table((0, 0), Names(), Names(), Names())


class Disk:
    """What a storage or a master remembers.  `agreed` is the table whose list it uses."""

    def __init__(self, table: Table = NO_TABLE) -> None:
        self.term = table.key[0]
        self.table = self.committed = self.agreed = table
        self.data: set[int] = set()


class Campaign:
    """What a master's process knows of its own term."""

    def __init__(self, term: int = 0, base: Table | None = None) -> None:
        self.term = term
        self.promised_before = term
        self.promises: dict[str, tuple[Table, Table]] = {}      # newest, and committed
        self.base = base                        # its own last committed table
        self.before: list[Table] = [base] if base else []       # that the next one replaces
        self.pending: list[tuple[Table, set[str]]] = []         # with their holders
        self.locked: set[str] | None = None     # by the transaction in progress
        self.transaction = 0

    @property
    def newest(self) -> Table:
        return self.pending[-1][0] if self.pending else self.before[-1]


class Walk:
    """No configuration ever changes: storages have the first list or know all masters, and spare
    masters have the first list, with or without themselves."""

    def __init__(self, seed: int, plant: str = '') -> None:
        rnd = self.rnd = Random(seed)
        self.plant = plant
        self.storages = ['S%d' % (i + 1) for i in range(rnd.choice([1, 2, 2, 3]))]
        founders = self.founders = Names(MASTERS[:rnd.choice([1, 1, 2, 3])])
        chance = rnd.choice([0, .7, 1, 1])
        self.stateful = Names(name for name in MASTERS if rnd.random() < chance)
        self.configured = {name: founders | {name} if rnd.random() < .5 else founders
                           for name in MASTERS}
        first = Table((1, 1), Names(rnd.sample(self.storages, rnd.randint(1, len(self.storages)))),
                      founders & self.stateful, Names())
        self.nodes = [*self.storages, *MASTERS]
        self.disks = {name: Disk(first if name in founders or name in self.storages else NO_TABLE)
                      for name in self.nodes}
        self.campaigns = {name: Campaign(1, first) if name == 'M1' else Campaign()
                          for name in MASTERS}
        known = rnd.choice([founders, Names(MASTERS)])
        self.known = {name: set(known) for name in self.storages}       # it never forgets any
        self.cuts: set[tuple[str, str]] = set()
        self.committed, self.primaries = [first._replace(listed=founders)], {1: 'M1'}
        self.highest = first
        self.acknowledged: dict[int, int] = {}      # transaction -> term
        self.transactions = 0
        self.log: list[str] = []
        self._weights = [rnd.choice(weights) for weights in ACTIONS.values()]

    def run(self, steps: int) -> None:
        """Raise Violation, with the steps that have led to it."""
        for action in self.rnd.choices(list(ACTIONS), self._weights, k=steps):
            busy = [name for name in MASTERS if self.campaigns[name].term]
            name = self.rnd.choice(MASTERS if action in (
                'cut', 'crash', 'campaign', 'gossip') or not busy else busy)
            most = len(self.nodes) if action in BROADCASTS else 1
            for other in self.rnd.sample(self.nodes, self.rnd.randint(1, most)):
                getattr(self, action)(name, self.campaigns[name], other)

    def _require(self, condition: object, text: str) -> None:
        if not condition:
            raise Violation('\n  '.join([text, *self.log]))

    def _check_data(self) -> None:
        for name in self.highest.readable:
            self._require(self.acknowledged.keys() <= self.disks[name].data,
                          '%s lacks an acknowledged commit' % name)

    def _listed(self, name: str) -> Names:
        return self.disks[name].agreed.listed or self.configured[name]

    def _reaches(self, master: str, other: str) -> bool:
        return master == other or (master, other) not in self.cuts and (
            master in self.known[other] if other in self.known else master in self._listed(other))

    def _obedient(self, name: str, among: Iterable[str]) -> Names:
        return Names(other for other in among if self._reaches(name, other)
                     and self.disks[other].term == self.campaigns[name].term)

    # -- faults; each action gets a master, its campaign, and any node ---------------------------
    def cut(self, name: str, own: Campaign, other: str) -> None:
        self.cuts.add((name, other))

    def mend(self, name: str, own: Campaign, other: str) -> None:
        if self.rnd.random() < .3:
            side = {node: self.rnd.random() < .5 for node in self.nodes}
            self.cuts = {(a, b) for a in MASTERS for b in self.nodes if side[a] != side[b]}
        else:
            self.cuts = {cut for cut in self.cuts if cut[0] != name}

    def crash(self, name: str, own: Campaign, other: str) -> None:
        self.log.append('%s restarts' % name)
        self.campaigns[name] = Campaign()
        if name not in self.stateful:
            self.disks[name] = Disk()

    # -- elections ------------------------------------------------------------------------------
    def campaign(self, name: str, own: Campaign, other: str) -> None:
        if name in self._listed(name) and self.rnd.random() < .4:
            self.campaigns[name] = Campaign(1 + max(
                self.disks[node].term for node in self.nodes if self._reaches(name, node)))

    def promise(self, name: str, own: Campaign, other: str) -> None:
        disk = self.disks[other]
        if self._reaches(name, other) and own.term + (self.plant == 'promise') > disk.term:
            if other == name:
                own.promised_before = disk.term
            disk.term = own.term
            own.promises[other] = disk.table, disk.committed

    def retract(self, name: str, own: Campaign, other: str) -> None:
        disk = self.disks[name]
        if disk.term == own.term and name in own.promises and not own.before:
            disk.term = own.promised_before
            if self.plant != 'retracted':
                self.campaigns[name] = Campaign()

    def begin_term(self, name: str, own: Campaign, other: str) -> None:
        if own.before or not own.promises:
            return
        base = max((known for _, known in own.promises.values()), key=lambda table: table.key)
        later = {known.key: known for known, _ in own.promises.values() if known.key > base.key}
        tables = [base, *[later[key] for key in sorted(later)]]
        newest = tables[-1]
        for table in tables[:1] if self.plant == 'later' else tables:
            voters, needed = (half if self.plant == 'minority' else majority)(table.voters)
            if not agree(own.promises, ({*voters, *MASTERS} if self.plant == 'newcomer'
                                        else voters, needed)):
                return
        if base is NO_TABLE or newest.readable.isdisjoint(own.promises):
            return
        # Without a stored list, a spare master waits because the founders have refused it.
        if name in (newest.listed or self.founders) or self.plant == 'unlisted':
            own.before = tables
            self._send(name, own)

    # -- tables ---------------------------------------------------------------------------------
    def _send(self, name: str, own: Campaign, **changes: Names) -> None:
        last = own.newest
        table = last._replace(key=(own.term, last.key[1] + 1))._replace(**changes)  # type: ignore
        own.pending.append((table, set()))
        self.log.append('%s sends %s' % (name, table))

    def write(self, name: str, own: Campaign, other: str) -> None:
        if own.pending and self._obedient(name, [other]):
            table, _ = self.rnd.choice(own.pending)
            disk = self.disks[other]
            if disk.table.key <= table.key:
                disk.table = table
                for earlier, holders in own.pending:
                    if earlier.key <= table.key:
                        holders.add(other)

    def commit_table(self, name: str, own: Campaign, other: str) -> None:
        if not own.pending:
            return
        table, holders = own.pending[0]
        if all(agree(holders, half(known.voters))
               for known in [table, *([] if self.plant == 'joint' else own.before)]):
            del own.pending[0]
            own.base, own.before = table, [table]
            self.log.append('%s commits %s on %s' % (name, table.key, sorted(holders)))
            self.committed.append(table)
            self.highest = max(self.highest, table, key=lambda known: known.key)
            self._require(self.primaries.setdefault(own.term, name) == name,
                          'term %d has two primaries' % own.term)
            self._check_data()
            self._hear(name, table)

    def announce(self, name: str, own: Campaign, other: str) -> None:
        disk = self.disks[other]
        if own.base and self._obedient(name, [other]) and (
                disk.table.key >= own.base.key > disk.committed.key):
            disk.committed = own.base
            self._hear(other, own.base)

    def outdate(self, name: str, own: Campaign, other: str) -> None:
        if own.base and len(own.pending) < 2:
            left = self._obedient(name, own.newest.readable)
            if left and left != own.newest.readable:
                self._send(name, own, readable=left)

    def replicate(self, name: str, own: Campaign, other: str) -> None:
        if own.base and not own.pending and own.locked is None and other in self.storages:
            sources = self._obedient(name, own.base.readable)
            if sources and other not in own.base.readable and self._obedient(name, [other]):
                self.disks[other].data = set(self.disks[min(sources)].data)
                self._send(name, own, readable=own.base.readable | {other})

    # -- changes of the masters; a move is an add and a drop -------------------------------------
    def _changeable(self, name: str, own: Campaign) -> Names:
        """Return the list, if this master is a primary that is not changing it already."""
        if own.base is None or own.newest.listed != own.base.listed or len(own.pending) > 1:
            return Names()
        return own.base.listed or self.configured[name]

    def add(self, name: str, own: Campaign, other: str) -> None:
        listed = self._changeable(name, own)
        if listed and other in MASTERS and other not in listed:
            self._send(name, own, listed=listed | {other})

    def enfranchise(self, name: str, own: Campaign, other: str) -> None:
        if not own.pending and other in self._changeable(name, own) & self.stateful and (
                other not in own.newest.voting and self._obedient(name, [other])):
            self._send(name, own, voting=own.newest.voting | {other})

    def drop(self, name: str, own: Campaign, other: str) -> None:
        listed = self._changeable(name, own)
        if other in listed - {name}:
            self._send(name, own, listed=listed - {other}, voting=own.newest.voting - {other})

    def gossip(self, name: str, own: Campaign, other: str) -> None:
        """Exchange lists, which masters also do after one has refused the other."""
        if (name, other) not in self.cuts and name in self.known.get(other, [name]):
            for speaker, listener in (name, other), (other, name):
                disk = self.disks[speaker]
                self._hear(listener, disk.table if self.plant == 'rumour' else disk.agreed)

    def _hear(self, name: str, table: Table) -> None:
        disk = self.disks[name]
        if name in self.known:
            self.known[name] |= table.listed
        if table.key <= disk.agreed.key and not (self.plant == 'stale' and table.listed):
            return
        was_listed = name in MASTERS and name in self._listed(name) and disk.agreed != NO_TABLE
        was_listed &= bool(disk.agreed.listed) or name in self.founders
        disk.agreed = table
        if was_listed and name not in self._listed(name):
            self._require(table in self.committed and any(
                name in known.listed and known.key < table.key for known in self.committed),
                '%s exits, and was not dropped' % name)
            self.crash(name, self.campaigns[name], name)

    # -- what clients see -----------------------------------------------------------------------
    def transact(self, name: str, own: Campaign, other: str) -> None:
        if own.base is None:
            return
        if own.locked is None:
            self.transactions += 1
            own.locked, own.transaction = set(), self.transactions
        needed = own.base.readable.union(
            *[] if self.plant == 'pending' else [known.readable for known, _ in own.pending])
        for storage in sorted(self._obedient(name, needed) - own.locked)[:1]:
            self.disks[storage].data.add(own.transaction)
            own.locked.add(storage)
        if needed <= own.locked:
            self.log.append('%s acknowledges %d' % (name, own.transaction))
            self.acknowledged[own.transaction], own.locked = own.term, None
            self._check_data()

    def synchronize(self, name: str, own: Campaign, other: str) -> None:
        """Claim to know all commits: at once as the only master, else if half of the voters confirm
        the term."""
        if own.base is None:
            return
        tables = {'early': [own.newest], 'late': [own.base]}.get(self.plant, [own.base, own.newest])
        if all((known.listed or self.configured[name]) == {name} for known in tables) or agree(
                self._obedient(name, self.nodes), half(own.base.voters)):
            self._require(max(self.acknowledged.values(), default=0) <= own.term,
                          '%s does not know that it was replaced' % name)


def first_violation(seeds: Iterable[int], steps: int = 600, plant: str = '') -> str | None:
    """Return the first walk that fails, in words."""
    for seed in seeds:
        try:
            Walk(seed, plant).run(steps)
        except Violation as violation:
            return 'seed %d: %s' % (seed, violation)
    return None
