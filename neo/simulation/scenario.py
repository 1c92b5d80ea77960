"""What one seed chooses: the cluster, its workloads, and what goes wrong."""
import os
from collections.abc import Callable
from random import Random
from tempfile import TemporaryDirectory
from typing import Any

from ..protocol.cluster_versions import CLUSTER_OLD, FINALIZED
from .ambush import Ambush
from .calm import Calm
from .checks import Checks, check_continuously
from .choices import (choose_cluster, choose_contested, choose_readers, choose_run,
                      with_three_copies)
from .collect_every import choose_workers
from .collecting import Collecting
from .damage import Damage
from .disk import SqliteDisk
from .faults import Faults
from .losses import Losses
from .master_changes import MasterChanges, is_chosen
from .missing_copies import MissingCopies
from .old_disk import OldDisk
from .operator import Operator
from .packs import Packer
from .plots import NO_PLOT, REBUILD_AFTER, Plot, choose_plot, cluster_for_plot
from .retention import Retention, choose_retention
from .rebuilds import Rebuilds
from .saved_caches import SavedCaches
from .sickness import Sickness
from .simulation import Simulation
from .upgrades import OLDER, Upgrade
from .workers import Workers
from .workloads import Keepsakes, LongUploads, Pages

SLICE = 300                     # rows
BULK_RUNS = 4, 16, 64           # keys
SICK_SECONDS = 50               # for which a run with sick machines is disturbed
# Shares of the seeds.
PAGES = .4                      # of those that are not aimed have them
PRUNES = .6                     # of those with packs remove transaction metadata
CACHES = .6                     # of those in which clients save their caches
COLLECTING = .5                 # of those in which it can be
CHUNK_ROWS = 100                # for that
REFERENCES = .5                 # of those in which copies are compared
REBUILDING = .4                 # of those with replicas
MOVING = .5                     # of those in which disks are damaged, if nothing else is in the way
OFTEN, SELDOM = .5, 3.0         # seconds between two orders then, on average, and afterwards
JOBS = {'loss': .8, 'relapse': .2, 'stop': .4}  # of each plot have automatic packs
RETRYING = .6                   # of those without planted bugs
AIMED = .25                     # of all seeds
THREE_COPIES = .3               # of all seeds, beside those that have them by chance
UPGRADED = .2                   # of all seeds
FINALIZING = .7                 # of those; the others may stay mixed to the end
FINALIZED_SHARE = .5            # of the seeds that are not upgraded
OLD_SHARE = .25                 # of the others: the primary raises their version amid the faults


class Scenario:
    """`overrides` of `Simulation` replace what the seed chooses; `seconds` is how long it is
    disturbed.  Where the faults are `aimed` (None: the seed decides), they are those of Ambush, and
    the cluster is one in which they matter.  If the operator `truncates`, it does so often.
    If the cluster `prunes` (None: the seed decides), packs remove transaction metadata.  Likewise
    the operator `changes_masters`.  Machines get `sick` only on request: that takes long.
    Most such runs follow a `plot` (None: the seed decides), which is one of plots.py."""

    def __init__(self, seed: int, show: Callable[[str], None] | None = None,
                 seconds: float | None = None, faults: bool = True, aimed: bool | None = None,
                 truncates: bool = False, prunes: bool | None = None,
                 changes_masters: bool | None = None, sick: bool = False, plot: str | None = None,
                 **overrides: Any) -> None:
        self.seed = seed
        rnd = self.rnd = Random('run %s' % seed)
        options = choose_cluster(rnd)
        aim = Random('aim %s' % seed)
        chosen = aim.random() < AIMED
        if aimed is None:
            aimed = chosen
        if aimed:
            options = choose_contested(aim)
        if sick or not overrides and Random('copies %s' % seed).random() < THREE_COPIES:
            options = with_three_copies(options)
        plot = (plot or choose_plot(seed)) if sick and faults and not aimed else NO_PLOT
        plotting = Random('plot %s' % seed)
        if plot != NO_PLOT:
            options = cluster_for_plot(plot, options, plotting)
        options |= {'run': choose_run(seed)} | overrides

        def maybe(chance: float) -> bool:
            """Is that so in this run?  Aimed faults are alone."""
            return not aimed and rnd.random() < chance
        # Most of the time is that of the database, where it is a real one.
        self._folder = TemporaryDirectory(prefix='neo-simulation-') if maybe(.12) else None
        self.seconds = seconds or (60 if aimed else rnd.choice([5, 10, 20]))
        self.early = maybe(.2)                  # faults from the beginning
        disk = options.pop('disk', None) or self._folder and self._file
        self.real_disks = disk is not None
        self.sim = sim = Simulation(seed, show=show, disk=disk, **options)
        sim.world.trace.note('%s %s' % (options, self.seconds))
        sim.world.restart_after_exit = 1.0
        sim.verifies_addresses = not options.get('nodes')       # planted bugs lie elsewhere
        sim.use_readers(*choose_readers(Random('readers %s' % seed), sim.storage_names))
        self.plot: Plot | None = None
        if plot != NO_PLOT:
            self._prepare_plot(plot, plotting)
            return
        versions = Random('versions %s' % seed)
        is_mixed = self._choose_versions(versions)
        if not (is_mixed or options.get('nodes')) and versions.random() < FINALIZED_SHARE:
            sim.cluster_version = FINALIZED
        elif not options.get('nodes') and Random('old version %s' % seed).random() < OLD_SHARE:
            sim.cluster_version = CLUSTER_OLD
        if self.real_disks and not options.get('nodes'):
            sim.amounts = sim.amounts._replace(bulk_run=Random('bulk %s' % seed).choice(BULK_RUNS))
        sim.world.slice_rows = rnd.choice([1, 10, SLICE])
        sim.world.network.mean_delay = rnd.choice([.0002, .001, .005])
        faults = faults and (aimed or rnd.random() < .9)
        self.old = OldDisk(sim, rnd.choice(sim.storage_names)) if (
            sim.replicas and maybe(.4)) else None
        self.backup = OldDisk(sim, rnd.choice(sim.storage_names)) if (
            sim.replicas and maybe(.2)) else None
        if self.old is not None:
            sim.world.scheduler.after(rnd.uniform(.5, self.seconds), self.old.copy)
        self.faults: Any = None if not faults else Ambush(sim, aim) if aimed else Faults(
            sim, Random('faults %s' % seed), self.old)
        self.calm = Calm(sim.world)
        self.workers = Workers(sim, self.calm, rnd)
        if not options.get('nodes') and Random('retries %s' % seed).random() < RETRYING:
            self.workers.retries = 3
            self.workers.overtaking = Random('overtaking %s' % seed).choice([0, 0, .1])
        if aimed:
            self.workers.threads, self.workers.think = 1, .5    # few events between two ambushes
        self.operator = Operator(sim, self.calm, rnd, self._lowest) if (
            maybe(.4) or truncates) else None
        if truncates and self.operator is not None:
            self.operator.truncations, self.operator.pause = 3, OFTEN
            sim.use_readers(sim.storage_names)
            sim.world.slice_rows = 1    # truncated records stay on the disks for a while
        # What moves, and who stops, would wait for them for as long as that may take.
        self.workers.hang_voted = self.operator is None
        self.stops = rnd.random() < .5
        if self.operator is not None:
            self.operator.changes = rnd.random() < .6
        self.packer = Packer(sim, self.calm, rnd) if maybe(.4) else None
        self.retention = None if aimed or options.get('nodes') else (
            choose_retention(sim, seed))
        if prunes is None:              # planted bugs lie elsewhere
            packs = self.packer is not None or self.retention is not None
            prunes = packs and not options.get('nodes') and (
                Random('prunes %s' % seed).random() < PRUNES)
        sim.policies = sim.policies._replace(prunes=prunes)
        references = Random('right %s' % seed)
        self.checks = Checks(sim, rnd, references if references.random() < REFERENCES
                             else None) if maybe(.3) else None
        if self.checks is not None:     # no cell becomes readable while its partition is compared
            sim.amounts = sim.amounts._replace(fill_rows=max(sim.amounts.fill_rows, 20),
                                               fill_chunk=max(sim.amounts.fill_chunk, 10_000))
        self.collecting = self._choose_collecting(Random('collecting %s' % seed), aimed)
        self.disturbed = True
        self.damage = self._choose_damage(Random('damage %s' % seed), aimed)
        self.rebuilds = None if aimed or options.get('nodes') else self._choose_rebuilds(
            Random('rebuilds %s' % seed))
        if not (aimed or options.get('nodes')):
            self._choose_continuous_check(Random('check-every %s' % seed))
        books = Random('books %s' % seed)
        if not aimed and books.random() < PAGES:
            self.workers.add(Pages(books))
        disks = Random('caches %s' % seed)
        if disks.random() < CACHES:
            self.workers.saved_caches = SavedCaches(disks, lambda: self.workers.stopping)
        if self.retention is not None:
            choose_workers(sim, seed, self.collecting)
        if is_chosen(seed, changes_masters, (aimed or self.operator) and not overrides):
            self.operator = self.operator or Operator(sim, self.calm, Random('operator %s' % seed))
            self.operator.masters = MasterChanges(sim, Random('changes %s' % seed))
        may_finalize = is_mixed and self.faults and not options.get('nodes')
        self.upgrade = Upgrade(sim, versions) if (
            may_finalize and versions.random() < FINALIZING) else None
        self.sickness = None
        if sick and self.faults:
            self.sickness = self._choose_sickness(Random('sickness %s' % seed))
        sim.on_application = self.workers.give

    def _choose_sickness(self, rnd: Random) -> Sickness:
        """A verdict takes time, which fewer transactions and other faults leave to it."""
        self.sim.measures_delays = True
        self.seconds = SICK_SECONDS
        self.workers.think = max(self.workers.think, 2.0)
        self.workers.threads = 1
        self.faults.pause = rnd.choice([3, 10, 30])
        MissingCopies(self.sim, self.rebuilds)
        return Sickness(self.sim, rnd)

    def _prepare_plot(self, kind: str, rnd: Random) -> None:
        """Choose the jobs that run beside a plot.  Whatever would prevent a bypass or excuse a lost
        copy is left out: older releases, damaged or old disks, truncations and drops."""
        sim = self.sim
        sim.measures_delays = True
        if rnd.random() < FINALIZED_SHARE:
            sim.cluster_version = FINALIZED
        sim.world.slice_rows = rnd.choice([10, SLICE])
        sim.world.network.mean_delay = rnd.choice([.0002, .001, .005])
        self.early = self.stops = False
        self.disturbed = True
        self.old = self.backup = self.operator = self.upgrade = self.checks = None
        self.damage = ()
        self.faults = Faults(sim, Random('faults %s' % self.seed))
        self.faults.pause = rnd.choice([15, 60, 1000])
        self.calm = Calm(sim.world)
        self.workers = Workers(sim, self.calm, rnd)
        self.workers.threads = 1
        self.workers.think = 1.0
        self.workers.hang = False
        self._choose_jobs(kind, rnd)
        self.sickness = Sickness(sim, Random('sickness %s' % self.seed))
        missing_copies = MissingCopies(sim, self.rebuilds)
        self.plot = Plot(kind, sim, rnd, self.sickness, missing_copies, self.workers, self.faults)
        sim.on_application = self.workers.give

    def _choose_jobs(self, kind: str, rnd: Random) -> None:
        sim = self.sim
        share = JOBS[kind]
        self.packer = self.retention = self.collecting = self.rebuilds = None
        if rnd.random() < share:
            self.retention = Retention(sim, Random('retention %s' % self.seed))
            # With the usual limit, a slow reconnection would excuse most packs.
            holds = sim.amounts.holds._replace(storage=rnd.choice([3, 60, 60, 60]))
            sim.amounts = sim.amounts._replace(holds=holds)
            if rnd.random() < COLLECTING:
                self.collecting = Collecting(sim, self.calm, Random('collecting %s' % self.seed))
                self.collecting.join(self.workers)
            choose_workers(sim, self.seed, self.collecting)
        elif rnd.random() < share:
            self.packer = Packer(sim, self.calm, rnd)
        sim.policies = sim.policies._replace(prunes=rnd.random() < PRUNES)
        if rnd.random() < share / 4:
            check_continuously(sim, rnd)
        if period := rnd.choice(REBUILD_AFTER[kind]):
            self.rebuilds = Rebuilds(sim, rnd, period)

    def _choose_collecting(self, rnd: Random, aimed: bool) -> Collecting | None:
        """Not where the past changes, nor where it is read so slowly that commits are faster."""
        if (aimed or self.operator is not None or self.sim.amounts.chunk_rows < CHUNK_ROWS
                or rnd.random() > COLLECTING):
            return None
        collecting = Collecting(self.sim, self.calm, rnd)
        collecting.join(self.workers)
        if self.packer is not None:
            self.packer.collects = False        # it has not looked what is missed
        return collecting

    def _choose_rebuilds(self, rnd: Random) -> Rebuilds | None:
        """Disks are swapped only if nothing else knows them by their machines."""
        if not self.sim.replicas or not self.faults or rnd.random() > REBUILDING:
            return None
        is_alone = self.operator is None or not self.operator.changes
        swaps = is_alone and not (self.real_disks or self.damage) and rnd.random() < .6
        if swaps:
            self.old = self.backup = self.faults.old = None
        if self.damage:
            self.damage[0].moves = True
        if len(self.damage) < 2:        # surplus copies would wait for such applications
            self.workers.hang_voted = False
        return Rebuilds(self.sim, rnd, is_alone=is_alone, swaps=swaps)

    def _choose_damage(self, rnd: Random, aimed: bool) -> tuple[Any, ...]:
        """What harms disks.  Nothing does where the past changes, or what is to be dropped may
        have the only copy that is whole: if partitions move, they do it in a way of their own."""
        sim, operator = self.sim, self.operator
        if (aimed or self.real_disks or self.collecting
                or not sim.replicas or sim.amounts.chunk_rows < CHUNK_ROWS):
            return ()
        moving = Random('rows %s' % self.seed)
        moves = moving.random() < MOVING
        if not moves and operator is not None and (operator.changes or operator.truncations):
            return ()
        if self.faults is not None:
            self.faults.old = None          # that is put back when all is whole
        if self.checks is None:
            self.checks = Checks(sim, rnd)
        damage = Damage(sim, rnd, moves)
        return (damage, self._lose_during_moves(moving, self.checks)) if moves else (damage,)

    def _choose_continuous_check(self, rnd: Random) -> None:
        """Set `check-every` in some runs.  Unless records are lost, it often replaces the
        operator's checks, so that corrupt records are repaired without a command."""
        if rnd.random() < (.7 if self.damage else .2):
            check_continuously(self.sim, rnd)
            self.sim.world.intact = len(self.damage) < 2
            if len(self.damage) == 1 and rnd.random() < .7:
                self.checks = None

    def _lose_during_moves(self, rnd: Random, checks: Checks) -> Losses:
        """Meanwhile uploads last, applications hang, and the operator knows which copies are right.
        In some runs nothing else goes wrong."""
        if self.operator is None:
            self.operator = Operator(self.sim, self.calm, rnd, self._lowest)
        self.operator.changes, self.operator.drops, self.operator.truncations = True, False, 0
        self.old = self.backup = None       # they may have lost something as well
        if rnd.random() < .3:
            self.faults = None
        self.workers.hang_voted = True
        self.workers.add(Keepsakes(rnd))
        self.workers.add_lasting(LongUploads(rnd, lambda: self.disturbed))
        checks.references = rnd
        checks.pause = self.operator.pause = OFTEN
        losses = Losses(self.sim, rnd, checks)
        losses.calm = self.calm
        return losses

    def _choose_versions(self, rnd: Random) -> bool:
        """In some runs a cluster is upgraded, node by node as they are started again.  In others
        everybody knows one master only.  Return whether the releases are mixed."""
        if rnd.random() < UPGRADED:
            for machine in self.sim.world.machines.values():
                if rnd.random() < .7:
                    machine.versions = OLDER
            return True
        self.sim.introduced = rnd.random() < .7
        return False

    def _file(self, rnd: Random, name: str) -> SqliteDisk:
        assert self._folder is not None
        return SqliteDisk(rnd, os.path.join(self._folder.name, name))

    def _lowest(self) -> Any:
        """The tid below which nothing may be removed: objects that the workloads use are there.
        None: not now."""
        if self.workers.waiting_for_setup or self.calm.began is not None:
            return None
        return self.workers.ready_tid

    # -- the phases -----------------------------------------------------------------------------
