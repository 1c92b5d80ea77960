"""What the operator is told about a slow or flapping node."""
from typing import NamedTuple

from ....cluster.formatting import duration
from ....cluster.monitoring.problems import BYPASSED, SLOW
from ....protocol.types import Figure, Problem
from .delays import FLAP_WINDOW, Cause

HINTS = {Cause.DISK: 'its disk or database server',
         Cause.PROCESS: 'its process, which may lack memory or CPU time',
         Cause.NETWORK: 'its network'}


class Slowness(NamedTuple):
    cause: Cause | None = None          # None: it keeps nobody waiting
    seconds: float = 0.0                # that late requests take; 0: unknown
    usual: float | None = None          # seconds that a commit took before
    losses: int = 0                     # of its connection, if it flaps
    bypassed_for: float | None = None   # seconds for which it must be well before it returns
    aside: float = 0.0                  # seconds for which its bypasses have lasted in all
    consequence: str = ''               # a sentence that says why nothing is done about it

    def differs_from(self, other: 'Slowness') -> bool:
        """Return whether the verdict differs, rather than its figures and explanations."""
        return ((self.cause is None) != (other.cause is None)
                or bool(self.losses) != bool(other.losses)
                or self.bypassed_for != other.bypassed_for)


def problems_of(slowness: Slowness, machine: str) -> list[Problem]:
    found = []
    if slowness.cause is not None or slowness.losses:
        found.append(_slow(slowness, machine))
    if slowness.bypassed_for is not None:
        found.append(_bypassed(slowness, int(slowness.bypassed_for)))
    return found


def _bypassed(slowness: Slowness, quiet: int) -> Problem:
    problem = BYPASSED.problem(seconds=quiet)
    aside = int(slowness.aside)
    return problem._replace(text='%s. Total time bypassed: %s' % (problem.text, duration(aside)),
                            figures=(*problem.figures, Figure('total_seconds', None, aside)))


def _slow(slowness: Slowness, machine: str) -> Problem:
    figures = {}
    if slowness.losses:
        figures['losses'] = slowness.losses
        text = 'flapping on %s: it has lost its connection %d times in %d min' % (
            machine, slowness.losses, FLAP_WINDOW / 60)
    else:
        figures['milliseconds'] = _milliseconds(slowness.seconds)
        text = 'slow on %s: it keeps requests waiting for %d ms' % (
            machine, figures['milliseconds'])
        if slowness.usual is not None:
            figures['usual_milliseconds'] = _milliseconds(slowness.usual)
            text += ' (usual commit: %d ms)' % figures['usual_milliseconds']
    if slowness.cause is None:
        text += '. Look for crashes in its log'
    else:
        text += '. The likely cause is ' + HINTS[slowness.cause]
    if slowness.consequence:
        text += '. ' + slowness.consequence
    return SLOW.problem(text=text)._replace(
        figures=tuple(Figure(name, None, value) for name, value in figures.items()))


def _milliseconds(seconds: float) -> int:
    return max(1, round(seconds * 1000))
