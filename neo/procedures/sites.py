"""`neoctl switchover` and `neoctl takeover`."""
import sys
import time
from argparse import Namespace
from contextlib import suppress
from math import inf
from typing import Any

from ..cluster.formatting import printable
from ..cluster.monitoring.summary import Nothing
from ..ctl.switched import Switched
from ..protocol.limits import SITE_FRESH
from ..protocol.packets import Switchover, Takeover
from ..runtime.ask import NotReady
from .admin_connection import Admins
from .confirmation import confirmed, is_terminal
from .waiting import wait

PAUSE = .1                      # seconds between two dry runs


def run(options: Namespace, answers: Admins) -> Any:
    """Carry out the command, and return the answer to show.  On a terminal, ask first."""
    asks = not (options.yes or options.dry_run) and is_terminal()
    if options.command == 'takeover':
        if asks and (plan := answers(Takeover(True))).changes:
            _confirm(plan.message, 'Take over?')
        return answers(Takeover(options.dry_run))
    plan = _plan(answers)
    if options.dry_run:
        return plan
    if asks:
        _confirm(plan.message, 'Switch over?')
    answer = answers(Switchover(False, plan.epoch))
    awaited = Switched(answer.epoch, answer.promotes, time.monotonic)
    wait(answers, awaited, answers.until)
    answer.message = awaited.done
    return answer


def _plan(answers: Admins) -> Any:
    """Return the answer to a dry run.  Just after a change of roles or of a primary, the reports
    that the sites have of each other are out of date: outwait them."""
    until = min(time.monotonic() + SITE_FRESH, answers.until or inf)
    while time.monotonic() + PAUSE < until:
        with suppress(NotReady):
            return answers(Switchover(True, None))
        time.sleep(PAUSE)
    return answers(Switchover(True, None))


def _confirm(plan: str, question: str) -> None:
    print('neoctl: ' + printable(plan), file=sys.stderr)
    if not confirmed(question):
        raise Nothing('nothing was changed')
