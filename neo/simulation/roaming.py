"""An application that lists both sites, in the two-site simulation.

It must see only consistent states, whatever it has cached; never return to a lower site epoch, nor
write to a trial; learn the true outcome of each commit; and end at the site that serves.
"""
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial
from random import Random
from typing import Any

from ZODB.POSException import ConflictError, POSError, ReadOnlyError

from ..client.commit.procedure import Commit
from ..client.core.client import Client
from ..client.core.sites.choice import Sites, WhenWritable
from ..client.encoding.compression import uncompressed
from ..client.exception import ClientReplaced, NEOStorageError, OutcomeUnknown, TransactionFailed
from ..cluster.table.sites import SiteRole, role_of
from ..cluster.table.timelines import since
from ..protocol.types import Encoding, Record
from .application import Application, Work
from .history import History
from .inventory import Inventory, Thread, records_of
from .simulation import CLUSTER, Outcome
from .sites import Site, SitePair
from .switchovers import table_of
from .world import Machine


class Roamer(Inventory):
    """`listed` are the sites in the order of its configuration; by default in any order."""

    def __init__(self, sites: SitePair, rnd: Random, fallback: bool = False, name: str = 'R1',
                 listed: list[Site] | None = None) -> None:
        self._sites, self._rnd, self.name, self.world = sites, rnd, name, sites.a.world
        self._listed = listed or rnd.sample([sites.a, sites.b], 2)
        self._fallback = fallback
        self._begun = 0
        self._failed: set[bytes] = set()        # descriptions of commits reported as failed
        self._epoch = 0                         # of its last commit
        self._followed: set[bytes] = set()      # timelines that a standby has replicated
        self._is_wild = self._is_spared = False
        self.collections = sites.a.collections
        self.world.add(Machine(name, None, self._core, permanent=False))
        self._application = Application(self.world, self.world.start(name), History(), rnd)

    def _core(self, machine: Machine, rnd: Random) -> Client:
        listed = [(CLUSTER, site.sim.masters) for site in self._listed]
        return Client(rnd, *listed[0], amounts=self._sites.a.sim.amounts, name=self.name,
                      sites=Sites(listed, self._fallback))

    @property
    def application(self) -> Any:
        return self._application

    @property
    def past(self) -> Any:
        return self.client, self.client.outcomes.era    # a lossless move keeps snapshots valid

    @property
    def site(self) -> Site | None:
        """Return the site that the client has chosen."""
        sites = self.client.sites
        return sites.current and self._listed[sites.watches.index(sites.current)]

    def do(self, thread: Thread) -> Outcome:
        outcome = Outcome()
        self._application.spawn(outcome.follow(thread))
        return outcome

    def cut_from(self, site: Site) -> None:
        for name in site.world.permanent():
            self.world.network.cut(self.name, name)
            self.world.network.cut(name, self.name)

    # -- transactions, as ZODB does them --------------------------------------------------------
    def prepare(self) -> Thread:
        """Read the last state, and return `(past, records)` of a transaction that changes it."""
        client = self.client
        yield client.attempt(WhenWritable())
        yield client.sync()
        past, last = self.past, client.heard
        root, content = yield from self._content(last + 1)
        if last and not root:
            raise TransactionFailed('object 0 was packed away meanwhile')
        return past, records_of(root, content, (yield from self._changes(content)))

    def commit(self, prepared: Any = None, after_vote: Thread | None = None) -> Thread:
        """Return the tid, or None after a conflict."""
        past, records = prepared or (yield from self.prepare())
        self._begun += 1
        description = b'%s %d' % (self.name.encode(), self._begun)
        application = self._application
        commit = Commit(application.access, Work(application, 'roaming'), uncompressed,
                        application.process.now, (' ', b'', description, b''), None)
        try:
            yield from application.run(self._vote, commit, past, records)
            yield from after_vote or ()
            return (yield from application.run(commit.finish, partial(self._finish, commit)))
        except OutcomeUnknown:
            self.world.counts['unknown outcomes of a roamer'] += 1
            raise
        except POSError as error:
            self._failed.add(description)
            if not isinstance(error, ConflictError):
                raise
        finally:
            with suppress(ClientReplaced):
                commit.abort()

    def _vote(self, commit: Commit, past: object, records: list[Record]) -> None:
        commit.begin()
        if past != self.past:
            raise TransactionFailed('the timeline has changed')
        for record in records:
            if record.encoding == Encoding.CHUNK:
                commit.store_chunk(record, record._replace)
            else:
                commit.store(record)
        commit.vote()

    def _finish(self, commit: Commit) -> int:
        site: Any = self.site
        table = commit.core.table
        tid = commit.finish_attempt()
        site.tids.append(tid)
        self.world.counts['commits of a roamer'] += 1
        if table.site.epoch < self._epoch:
            self.world.violation('%s commits in epoch %d after %d' % (
                self.name, table.site.epoch, self._epoch))
        self._epoch = table.site.epoch
        return tid

    # -- in a random run ------------------------------------------------------------------------
    def run_wild(self) -> None:
        """Commit continuously, and suffer faults of its own."""
        self._is_wild = True
        self.do(self._work())
        self._disturb()
        self._watch()

    def _work(self) -> Thread:
        while self._is_wild:
            yield self._rnd.expovariate(3)
            try:
                yield from self.verify()
                if self.site is not None and self.site.writes:
                    yield from self.commit()
            except ReadOnlyError as error:
                if not self._fallback or 'no site accepts writes' not in str(error):
                    self.world.violation('%s gets %r' % (self.name, error))
            except NEOStorageError:
                pass
            except Exception as error:
                self.world.violation('%s raises %r' % (self.name, error))

    @contextmanager
    def undisturbed(self) -> Iterator[None]:
        self._is_spared = True
        yield
        self._is_spared = False

    def _disturb(self) -> None:
        if not self._is_wild:
            return
        rnd, kind = self._rnd, self._rnd.randrange(4)
        if self._is_spared:
            pass
        elif kind == 0:
            self.cut_from(rnd.choice(self._listed))
        elif kind == 1:
            self._application.replace()
        else:
            self.world.reset(self.name)
        self.world.scheduler.after(rnd.expovariate(1 / 8), self._disturb)

    def _watch(self) -> None:
        """Check that it does not write to a trial which no standby has followed."""
        client = self.client
        for table in filter(None, map(table_of, self._listed)):
            if table.follows:
                self._followed.add(table.upstream.history)
        if client.can_begin() and role_of(client.table) is SiteRole.TRIAL:
            ended = client.table.upstream.ended
            later = [cut.history for cut in since(client.table.cuts, ended)]
            if self._followed.isdisjoint([ended, *later]):
                self.world.violation('%s would write to a trial' % self.name)
        if self._is_wild:
            self.world.scheduler.after(.05, self._watch)

    def judge(self) -> list[str]:
        """Return the violations, once all other faults have ended."""
        self._is_wild, serving = False, self._sites.serving
        self._sites.heal()
        self._sites.run_for(10)
        outcome = self.do(self._final())
        self._sites.run_for(60, lambda: outcome.done)
        if outcome.result is None or self.site is not serving:
            return ['%s cannot commit at site %s: %s; %s' % (
                self.name, serving.name, outcome, self.client.sites.describe(self.client))]
        return [*self.world.violations, *[
            'commit %r was reported as failed, or is there twice' % description
            for description, count in outcome.result.items()
            if count > (description not in self._failed)]]

    def _final(self) -> Thread:
        """Commit, and count the descriptions of this application's transactions."""
        client, found = self.client, Counter[bytes]()
        yield from self.verify()
        if not (yield from self.commit()):
            return None
        for partitions in client.groups():
            start = 1
            while start is not None:
                page, start = yield client.list_transactions(partitions, start, client.heard + 1)
                found.update([transaction.description for transaction in page
                              if transaction.description.startswith(self.name.encode() + b' ')])
        return found
