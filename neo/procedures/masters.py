"""Carries out `neoctl add master` and `neoctl drop` of a master, one step after another."""
import sys
import time
from collections.abc import Callable

from ..cluster.formatting import printable
from ..protocol.packets import ChangeMasters
from ..runtime.ask import TIMEOUT, NoAnswer, NotReady
from .waiting import FIRST, Line

LONGEST = .5                    # seconds between two attempts
UNCHANGED = 'Nothing was changed'
UNFINISHED = ('The change may be incomplete: check `neoctl print node master`, and repeat the'
              ' command if needed')

Ask = Callable[[ChangeMasters], ChangeMasters.Answer]


def change(ask: Ask, request: ChangeMasters, until: float | None) -> ChangeMasters.Answer:
    """Check the change, print its warnings, and make it unless it is a dry run.  Give up at
    `until` on the monotonic clock; with None, once a step has been impossible for TIMEOUT."""
    plan = _step(ask, ChangeMasters(request.add, request.drop, True), until, UNCHANGED)
    for warning in plan.warnings:
        print('neoctl: warning: ' + printable(warning), file=sys.stderr)
    answer = plan
    while not (answer.done or request.dry_run):
        answer = _step(ask, request, until, UNFINISHED)
    return ChangeMasters.Answer(answer.message, answer.done, plan.warnings)


def _step(ask: Ask, request: ChangeMasters, until: float | None,
          outcome: str) -> ChangeMasters.Answer:
    line, pause = Line(sys.stderr), FIRST
    until = time.monotonic() + TIMEOUT if until is None else until
    try:
        while True:
            try:
                return ask(request)
            except NotReady as error:
                if time.monotonic() + pause >= until:
                    raise NoAnswer('%s. %s' % (error, outcome)) from error
                line.status(printable(str(error)))
            time.sleep(pause)
            pause = min(LONGEST, 1.5 * pause)
    except KeyboardInterrupt:
        raise KeyboardInterrupt('interrupted. ' + outcome) from None
    finally:
        line.end()
