"""The operator adds, drops and moves masters, and never edits a master's configuration.

Spare machines run masters from the start, each with its own idea of the list.  Dropped masters keep
coming back with their old state and list, until the disturbance is over.
"""
from random import Random
from typing import Any

from ..cluster.nodes.master_list import addresses_in
from ..cluster.table.stored import of_stored
from ..master.leading.links import Probe
from ..protocol.packets import ChangeMasters
from ..protocol.types import Address
from .simulation import Simulation
from .world import Machine

LOOK = .5                       # seconds between two rounds of tidying up
ATTEMPTS = 30                   # after which an operator gives a command up
CHANCE = .4                     # that a suitable run changes the masters


def is_chosen(seed: int, wanted: bool | None, is_suitable: object) -> bool:
    """Return whether a run changes the masters; with `wanted` None, its seed decides."""
    if wanted is not None:
        return wanted
    return bool(is_suitable) and Random('masters %s' % seed).random() < CHANCE


def _examined(primary: Any) -> set[Address]:
    """Return the masters that are about to be added: an answer in transit would still list one."""
    return {peer.address for peer in primary.peers.values() if isinstance(peer.data, Probe)}


class MasterChanges:

    def __init__(self, sim: Simulation, rnd: Random) -> None:
        self._sim, self._world, self._rnd = sim, sim.world, rnd
        self._request: ChangeMasters | None = None
        self._attempts = 0
        for _ in range(rnd.randint(1, 3)):
            own = 'm%d' % (len(sim.master_names) + 1), 10000
            sim.add_master(rnd.choice([sim.masters, sim.masters, [*sim.masters, own], [own]]),
                           rnd.random() < .85)
        sim.reconfigured = self._given

    def _listed(self) -> list[tuple[str, int]]:
        return list(addresses_in(self._world.in_force) or self._sim.masters)

    def _given(self, machine: Machine, given: list[Any]) -> list[Any]:
        """Return the configuration of a node that starts: edited only if the manual requires it."""
        listed, known = self._listed(), set(given)
        if machine.name[0] == 'A':      # it would stay with a master that has forgotten its drop
            return [master for master in given if master in listed] or listed
        if machine.name[0] == 'S':
            with machine.disk.unobserved() as engine:
                known.update(addresses_in(of_stored(engine.get('in_force'))))
        return given if known.intersection(listed) else [*given, *listed]

    # -- commands -------------------------------------------------------------------------------
    @property
    def is_under_way(self) -> bool:
        return self._request is not None

    def request(self) -> ChangeMasters:
        """Return the command to repeat, or else a new one, which often makes sense."""
        rnd, listed = self._rnd, self._listed()
        if self._request is None:
            everywhere = [self._world.machines[name].address for name in self._sim.master_names]
            spare = [master for master in everywhere if master not in listed or rnd.random() < .1]
            add = Address(*rnd.choice(spare or everywhere))
            drop = Address(*rnd.choice(listed if rnd.random() < .9 else everywhere))
            self._request = ChangeMasters(*rnd.choice([(add, None), (None, drop), (add, drop)]),
                                          rnd.random() < .1)
            self._attempts = 0
        return self._request

    def answered(self, ctl: Any) -> None:
        self._attempts += 1
        is_done = ctl.result is not None and (ctl.result.done or ctl.request.dry_run)
        is_refused = ctl.result is None and not ctl.may_repeat
        if is_done or is_refused or self._attempts >= ATTEMPTS or self._rnd.random() < .03:
            self._request = None

    # -- afterwards -----------------------------------------------------------------------------
    def end(self) -> None:
        self._request = None
        self._tidy()

    def _tidy(self) -> None:
        """Switch off the masters that are not listed, and restart the nodes that know no others."""
        world, listed, primary = self._world, set(self._listed()), self._sim.primary()
        is_settled = primary is not None and primary.tables.in_force is world.in_force and (
            not primary.tables.pending)
        for name in world.permanent():
            machine, node = world.machines[name], world.node(name)
            if name[0] == 'M':
                if is_settled and machine.address not in listed | _examined(primary):
                    machine.permanent, machine.detained = False, True
                    world.kill(name, 'it is switched off')
            elif node is not None and listed.isdisjoint(
                    [link.known_as for link in node.masters.links] if name[0] == 'S'
                    else node.seek.masters):
                world.counts['nodes that missed all new masters'] += 1
                world.kill(name, 'it is reconfigured')
                world.start(name)
        world.scheduler.after(LOOK, self._tidy)     # a command may still be on its way
