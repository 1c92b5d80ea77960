"""The policies in neoctl: their values as typed, and their lines in the summary."""
import argparse
from collections.abc import Callable
from typing import Any

from ..cluster.durations import ambiguity, months_advice, period_text, period_words, seconds_in
from ..cluster.monitoring.summary import Data
from ..cluster.table.policies import (BLOB_GRACE, CHECK_EVERY, COLLECT_EVERY, KEEP_HISTORY,
                                      LONGEST, POLICIES, REBUILD_AFTER)
from ..protocol.limits import LONGEST_MAINTENANCE
from .arguments import Argument, argument

LABELS = {REBUILD_AFTER: 'rebuild', CHECK_EVERY: 'check', KEEP_HISTORY: 'history',
          COLLECT_EVERY: 'garbage', BLOB_GRACE: 'bucket'}
DELETING = KEEP_HISTORY, COLLECT_EVERY, BLOB_GRACE      # a value that is too short costs data


def _duration(name: str, parse: Callable[[str], int | None], metavar: str, help: str) -> Argument:
    """Declare the value of a setting as `seconds`.  One that deletes data also sets `ambiguity`."""
    class Duration(argparse.Action):
        def __call__(self, parser: argparse.ArgumentParser, options: argparse.Namespace, text: Any,
                     option_string: str | None = None) -> None:
            try:
                options.seconds = parse(text)
            except ValueError as error:
                raise argparse.ArgumentError(self, str(error)) from None
            options.ambiguity = ambiguity(text) if name in DELETING else None

    return argument('seconds', action=Duration, metavar=metavar, help=help)


def value(name: str) -> Argument:
    policy = POLICIES[name]
    return _duration(name, policy.parse, policy.syntax, 'such as ' + policy.example)


def _grace(text: str) -> int:
    seconds = seconds_in(text)
    if not seconds or seconds > LONGEST:
        raise ValueError('%r is not a duration from 1s to %s, such as 7d%s' % (
            text, period_text(LONGEST), months_advice(text)))
    return seconds


GRACE = _duration(BLOB_GRACE, _grace, 'DURATION', 'such as 7d, the default')


def value_words(policy: Data) -> str:
    """Return the value of a policy of the summary, for people."""
    seconds = seconds_in(policy['value'])
    return str(policy['value']) if seconds is None else period_words(seconds)


def maintenance_period(text: str) -> int:
    seconds = seconds_in(text)
    if not seconds or seconds > LONGEST_MAINTENANCE:
        raise argparse.ArgumentTypeError('%r is not a duration from 1s to %s, such as 30m' % (
            text, period_text(LONGEST_MAINTENANCE)))
    return seconds


def summary_lines(policies: dict[str, Data], prunes: bool | None,
                  bypasses_slow: bool | None = None) -> list[tuple[str, str]]:
    """Return `(label, text)` of each line."""
    if not policies:
        return []
    values = ['%s %s%s' % (name, value_words(policy), ' (suspended)' * policy['suspended'])
              for name, policy in policies.items()]
    values.append('pack-metadata ' + str(prunes).lower())
    if bypasses_slow is False:
        values.append('bypass-slow false')
    lines = [('policies', ', '.join(values))]
    return lines + [(LABELS[name], policy['status']) for name, policy in policies.items()
                    if policy['status']]
