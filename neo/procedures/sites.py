"""`neoctl drill`, `neoctl switchover` and `neoctl takeover`."""
import sys
import time
from argparse import Namespace
from collections.abc import Callable
from math import inf
from typing import Any

from ..cluster.formatting import printable
from ..cluster.table.sites import REPEAT_IT, SAVING
from ..ctl.switchover import Switched
from ..protocol.packets import Drill, Switchover, Takeover
from ..runtime.ask import NotReady
from .admin_connection import Admins
from .confirmation import asks, confirm_plan
from .waiting import REPEAT, answer_when_ready, wait


def after_rescue(promote: Callable[[], Any], until: float | None) -> Any:
    """Repeat a promotion while the standby saves the transactions that it removes."""
    is_reported = False
    while True:
        try:
            return promote()
        except NotReady as refusal:
            if SAVING not in str(refusal) or time.monotonic() + REPEAT >= (until or inf):
                raise
            if not is_reported:
                print('neoctl: ' + printable(str(refusal).replace(REPEAT_IT, '')), file=sys.stderr)
                is_reported = True
        time.sleep(REPEAT)


def run(options: Namespace, answers: Admins) -> Any:
    """Carry out the command, and return the answer to show.  On a terminal, ask first."""
    if options.command == 'drill':
        if asks(options) and (plan := answer_when_ready(answers, Drill(options.end, True))).changes:
            confirm_plan(plan.message, 'End the drill?' if options.end else 'Begin the drill?')
        drill = Drill(options.end, options.dry_run)
        return after_rescue(lambda: answer_when_ready(answers, drill), answers.until)
    if options.command == 'takeover':
        if asks(options) and (plan := answers(Takeover(True, not options.force))).changes:
            confirm_plan(plan.message, 'Take over?')
        takeover = Takeover(options.dry_run, not options.force)
        return after_rescue(lambda: answers(takeover), answers.until)
    plan = answer_when_ready(answers, Switchover(True, None))
    if options.dry_run:
        return plan
    if asks(options):
        confirm_plan(plan.message, 'Switch over?')
    answer = answers(Switchover(False, plan.epoch))
    awaited = Switched(answer.epoch, answer.promotes, time.monotonic)
    wait(answers, awaited, answers.until)
    answer.message = awaited.done
    return answer
