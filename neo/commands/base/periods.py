"""The periods of policies, such as `7d`: as they are typed, and as they are shown."""
from argparse import ArgumentTypeError
from collections.abc import Callable
from typing import Any, NamedTuple

from ...cluster.durations import period_words, refuse_bare_m, seconds_in
from ...cluster.monitoring.summary import Data
from ...cluster.table.policies import COLLECT_EVERY, KEEP_HISTORY, POLICIES
from .arguments import argument


class Period(NamedTuple):
    """`seconds` is None for `never` and `all`."""
    text: str
    seconds: int | None


def period_argument(parse: Callable[[str], int | None], metavar: str, help: str,
                    removes_data: bool) -> Any:
    """Declare a positional argument of type Period.  `parse` raises ValueError."""
    def period(text: str) -> Period:
        try:
            if removes_data:
                refuse_bare_m(text)
            return Period(text, parse(text))
        except ValueError as error:
            raise ArgumentTypeError(str(error)) from None
    return argument(type=period, metavar=metavar, help=help)


def policy_argument(name: str) -> Any:
    """The same for the value of this policy."""
    policy = POLICIES[name]
    return period_argument(policy.parse, policy.syntax, 'such as ' + policy.example,
                           removes_data=name in (KEEP_HISTORY, COLLECT_EVERY))


def value_words(policy: Data) -> str:
    """Return the value of a policy of the summary, for people."""
    seconds = seconds_in(policy['value'])
    if seconds is None:
        return str(policy['value'])
    return period_words(seconds)
