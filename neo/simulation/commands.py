"""An operator who gives one command at a time, and waits for its result."""
from typing import Any

from ..ctl.node import Ctl

NAME = 'O6'
TIMEOUT = 40.0                  # seconds; neoctl gives up earlier
ATTEMPTS = 4
PAUSE = 2.0                     # seconds between two of them


class Commands:
    """Its machine is added to a Simulation.  The methods let time pass."""

    def __init__(self, sim: Any) -> None:
        self._world = sim.world
        self._request: Any = None
        sim.add_operator(NAME, lambda machine, rnd: Ctl(rnd, sim.admin, self._request),
                         lambda process: None)

    def give(self, request: Any) -> str | None:
        """Send the request, and return why it has failed, or None."""
        self._request = request
        process = self._world.start(NAME)
        self._world.run_for(TIMEOUT, lambda: process.dead)
        if process.node.result is not None:
            return None
        return process.node.failure or 'neoctl was interrupted'

    def insist(self, request: Any) -> str | None:
        """Like `give`, but repeat a failed request: the admin node may be reconnecting."""
        for _ in range(ATTEMPTS - 1):
            if self.give(request) is None:
                return None
            self._world.run_for(PAUSE)
        return self.give(request)
