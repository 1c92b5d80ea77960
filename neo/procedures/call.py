"""What the steps of a neoctl command get from the runner, and what they give back."""
from argparse import Namespace
from collections.abc import Callable, Iterable
from contextlib import ExitStack
from typing import Any, NamedTuple

from ..ctl.commands import Command
from ..protocol.packets import DescribeCluster
from .admin_connection import Admins
from .confirmation import Unasked


class Call:
    """One run of a command."""
    ask: Admins
    tls: dict[str, Any]         # the credentials, as arguments of a Storage
    command: Command            # from the entry's `make`
    found: Any = None           # what the survey leaves for the action
    is_confirmed = False        # the guard has shown a loss

    def __init__(self, options: Namespace) -> None:
        self.options = options
        self.is_json = getattr(options, 'json', False)
        self.cleanup = ExitStack()

    def describe(self) -> DescribeCluster.Answer:
        return self.ask(DescribeCluster())


class Risk(NamedTuple):
    """`loss` describes what would be destroyed, or returns ''.  The rest is for the guard."""
    loss: Callable[[DescribeCluster.Answer], str]
    question: str | None = None
    unasked: Unasked = 'count down'


class Result(NamedTuple):
    """The output for --json and for people, and the exit status."""
    data: Any
    lines: Iterable[str]
    status: int = 0
    indent: int | None = 2
