"""`neoctl drill`, `neoctl switchover` and `neoctl takeover`."""
import time
from argparse import Namespace
from typing import Any

from ..ctl.switchover import Switched
from ..protocol.packets import Drill, Switchover, Takeover
from .admin_connection import Admins
from .confirmation import asks, confirm_plan
from .waiting import answer_when_ready, wait


def run(options: Namespace, answers: Admins) -> Any:
    """Carry out the command, and return the answer to show.  On a terminal, ask first."""
    if options.command == 'drill':
        if asks(options) and (plan := answer_when_ready(answers, Drill(options.end, True))).changes:
            confirm_plan(plan.message, 'End the drill?' if options.end else 'Begin the drill?')
        return answer_when_ready(answers, Drill(options.end, options.dry_run))
    if options.command == 'takeover':
        if asks(options) and (plan := answers(Takeover(True, not options.force))).changes:
            confirm_plan(plan.message, 'Take over?')
        return answers(Takeover(options.dry_run, not options.force))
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
