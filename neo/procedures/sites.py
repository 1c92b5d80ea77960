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
from .consent import confirm, confirm_plan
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
    """Carry out the command, and return the answer to show."""
    if options.command == 'drill':
        if options.end:
            confirm_plan(options, answers, Drill(True, True), 'End the drill?')
        else:
            confirm_plan(options, answers, Drill(False, True), 'Begin the drill?', 'proceed')
        drill = Drill(options.end, options.dry_run)
        return after_rescue(lambda: answer_when_ready(answers, drill), answers.until)
    if options.command == 'takeover':
        confirm_plan(options, answers, Takeover(True, not options.force), 'Take over?', 'proceed')
        takeover = Takeover(options.dry_run, not options.force)
        return after_rescue(lambda: answers(takeover), answers.until)
    plan = answer_when_ready(answers, Switchover(True, None))
    if options.dry_run:
        return plan
    confirm(options, answers, lambda _: plan.message, 'Switch over?', 'proceed')
    answer = answers(Switchover(False, plan.epoch))
    awaited = Switched(answer.epoch, answer.promotes, time.monotonic)
    wait(answers, awaited, answers.until)
    answer.message = awaited.done
    return answer
