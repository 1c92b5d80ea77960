"""The periods of policies, such as `7d`: as they are typed, and as they are shown."""
import sys
from argparse import ArgumentTypeError
from collections.abc import Callable
from typing import Any, NamedTuple

from ...cli.confirmation import UNCHANGED, Declined, Flags, confirmed, is_terminal
from ...cluster.durations import ambiguity, period_words, seconds_in
from ...cluster.monitoring.summary import Data
from ...cluster.table.policies import POLICIES
from .arguments import argument


class Period(NamedTuple):
    """`seconds` is None for `never` and `all`."""
    text: str
    seconds: int | None

    def confirm_minutes(self, flags: Flags) -> None:
        """Warn about minutes that may be meant as months, where a short period costs data.
        On a terminal, ask.  Raises Declined."""
        warning = ambiguity(self.text)
        if warning is None:
            return
        print('neoctl: ' + warning, file=sys.stderr)
        if flags.yes or flags.dry_run or not is_terminal():
            return
        if not confirmed('Do you mean %s?' % period_words(self.seconds or 0)):
            raise Declined(UNCHANGED)


def period_argument(parse: Callable[[str], int | None], metavar: str, help: str) -> Any:
    """Declare a positional argument of type Period.  `parse` raises ValueError."""
    def period(text: str) -> Period:
        try:
            return Period(text, parse(text))
        except ValueError as error:
            raise ArgumentTypeError(str(error)) from None
    return argument(type=period, metavar=metavar, help=help)


def policy_argument(name: str) -> Any:
    """The same for the value of this policy."""
    policy = POLICIES[name]
    return period_argument(policy.parse, policy.syntax, 'such as ' + policy.example)


def value_words(policy: Data) -> str:
    """Return the value of a policy of the summary, for people."""
    seconds = seconds_in(policy['value'])
    if seconds is None:
        return str(policy['value'])
    return period_words(seconds)
