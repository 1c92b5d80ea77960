"""`neoctl finalize`."""
from argparse import Namespace
from typing import Any

from ..protocol.packets import Finalize
from .admin_connection import Admins
from .confirmation import asks, confirm_plan
from .waiting import answer_when_ready


def run(options: Namespace, answers: Admins) -> Any:
    """Carry out the command, and return the answer to show.  On a terminal, ask first."""
    if asks(options) and (plan := answer_when_ready(answers, Finalize(True))).changes:
        confirm_plan(plan.message, 'Finalize?')
    return answer_when_ready(answers, Finalize(options.dry_run))
