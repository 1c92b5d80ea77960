"""All copies are compared from time to time.  Where no disk loses anything without a trace, none
are found to differ, whichever the operator names as right.
"""

from ..ctl.node import Ctl
from ..protocol.packets import Check
from ..protocol.types import MAX_TID, CheckedRow

NAME = 'O2'
NAMING = .7                     # of the orders name copies as right, if any do …
NAMED = .7                      # … in so many rows


def check_continuously(sim, rnd):
    """Create the cluster with `check-every`, and with pages that a pass gets through in time."""
    sim.policies = sim.policies._replace(check_every=rnd.choice([2, 5, 15]))
    sim.amounts = sim.amounts._replace(fill_rows=max(sim.amounts.fill_rows, 20),
                                       fill_chunk=max(sim.amounts.fill_chunk, 10_000))


class Checks:
    """Its machine is added to a Simulation.  `references` chooses copies that are named as right;
    None: it names none."""

    def __init__(self, sim, rnd, references=None):
        self.sim, self.rnd = sim, rnd
        self.pause = 3.0            # seconds between two orders, on average
        self.references = references
        self.named = {}             # row -> the only storage that was ever named as right, or None
        self.is_right = lambda row, id: True    # may it be named?
        sim.world.intact = True
        sim.add_operator(NAME, self._node, lambda process: None)

    def _node(self, machine, rnd):
        return Ctl(rnd, self.sim.admin, Check(self._rows(), 0, MAX_TID))

    def _rows(self):
        primary, rnd = self.sim.primary(), self.references
        if rnd is None or primary is None or rnd.random() > NAMING:
            return CheckedRow(None, None),
        return tuple([CheckedRow(row, self._name(row, readable) if rnd.random() < NAMED else None)
                      for row, readable in enumerate(primary.tables.in_force.readable)])

    def _name(self, row, readable):
        """The same one again, if possible: an order may come later than the next one."""
        ids = [id for id in readable if self.is_right(row, id)]
        if not ids:
            return None
        id = self.named.get(row)
        if id not in ids:
            id = self.references.choice(ids)
            self.named[row] = None if row in self.named else id
        return id

    def begin(self):
        self._next()

    def _next(self):
        self.sim.world.scheduler.after(self.rnd.expovariate(1 / self.pause), self._order)

    def _order(self):
        self.sim.world.start(NAME)
        self._next()
