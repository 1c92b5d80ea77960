"""Stops a simulated worker before one of its steps, so that a test can make something happen."""
from neo.simulation.turns import Wait


class Breakpoint:
    """Holds the worker before the step with this number.  `steps` are those that it has reached."""

    def __init__(self, number: int = -1) -> None:
        self._number = number
        self.steps: list[str] = []
        self.holds = False

    def reach(self, wait: Wait, step: str = '') -> None:
        self.holds = len(self.steps) == self._number
        self.steps.append(step)
        while self.holds:
            wait(.05)
