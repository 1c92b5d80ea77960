"""`neoctl drill`, `neoctl switchover` and `neoctl takeover`."""
import sys
import time
from collections.abc import Callable, Iterator
from math import inf
from typing import Any

from ..cluster.formatting import printable
from ..cluster.table.sites import REPEAT_IT, SAVING
from ..ctl.switchover import Switched
from ..protocol.packets import Drill, Switchover, Takeover
from ..runtime.ask import NotReady
from .actions import send_when_ready
from .call import Call, Risk
from .surveys import planned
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


def set_state(call: Call) -> str:
    return after_rescue(lambda: call.ask(call.command.request), call.ask.until).message


def survey_takeover(call: Call) -> Iterator[Risk]:
    yield planned(call, Takeover(True, not call.options.force), 'Take over?', 'proceed')


def survey_drill(call: Call) -> Iterator[Risk]:
    if call.options.end:
        yield planned(call, Drill(True, True), 'End the drill?')
    else:
        yield planned(call, Drill(False, True), 'Begin the drill?', 'proceed')


def drill(call: Call) -> str:
    return after_rescue(lambda: send_when_ready(call), call.ask.until)


def survey_switchover(call: Call) -> Iterator[Risk]:
    call.found = answer_when_ready(call.ask, Switchover(True, None))
    yield Risk(lambda _: call.found.message, 'Switch over?', 'proceed')


def switch_over(call: Call) -> str:
    answer = call.ask(Switchover(False, call.found.epoch))
    awaited = Switched(answer.epoch, answer.promotes, time.monotonic)
    wait(call.ask, awaited, call.ask.until)
    return awaited.done
