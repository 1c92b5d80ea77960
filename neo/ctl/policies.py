"""The policies in neoctl: their values as typed, and their lines in the summary."""
import argparse
from collections.abc import Callable
from typing import Any

from ..cluster.durations import ambiguity, period_text, period_words, seconds_in
from ..cluster.monitoring.summary import Data
from ..cluster.table.policies import (BLOB_GRACE, CHECK_EVERY, COLLECT_EVERY, KEEP_HISTORY,
                                      POLICIES, REBUILD_AFTER)
from ..protocol.limits import LONGEST_MAINTENANCE
from .effects import HARMLESS

HELP = {
    REBUILD_AFTER: 'how long a storage may stay away before its copies are rebuilt on others',
    CHECK_EVERY: 'how often all copies are read and compared, in the background',
    KEEP_HISTORY: 'how long old revisions are kept before the cluster removes them; 0 keeps none',
    COLLECT_EVERY: 'how often the cluster removes objects that have been unreferenced for a day',
}
DESTROYS = {REBUILD_AFTER: HARMLESS, CHECK_EVERY: HARMLESS,
            KEEP_HISTORY: 'old revisions, if the time is shortened',
            COLLECT_EVERY: 'unreferenced objects, if it is turned on'}
LABELS = {REBUILD_AFTER: 'rebuild', CHECK_EVERY: 'check', KEEP_HISTORY: 'history',
          COLLECT_EVERY: 'garbage', BLOB_GRACE: 'bucket'}
DELETING = KEEP_HISTORY, COLLECT_EVERY, BLOB_GRACE      # a value that is too short costs data


def add_duration(parser: argparse.ArgumentParser, name: str, parse: Callable[[str], int | None],
                 metavar: str, help: str) -> None:
    """Add the value of a setting as `seconds`.  One that deletes data also sets `ambiguity`."""
    class Duration(argparse.Action):
        def __call__(self, parser: argparse.ArgumentParser, options: argparse.Namespace, text: Any,
                     option_string: str | None = None) -> None:
            try:
                options.seconds = parse(text)
            except ValueError as error:
                raise argparse.ArgumentError(self, str(error)) from None
            options.ambiguity = ambiguity(text) if name in DELETING else None

    parser.add_argument('seconds', action=Duration, metavar=metavar, help=help)


def add_value(parser: argparse.ArgumentParser, name: str) -> None:
    policy = POLICIES[name]
    add_duration(parser, name, policy.parse, policy.syntax, 'such as ' + policy.example)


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


def summary_lines(policies: dict[str, Data], prunes: bool | None) -> list[tuple[str, str]]:
    """Return `(label, text)` of each line."""
    if not policies:
        return []
    lines = [('policies', ', '.join([
        *['%s %s%s' % (name, value_words(policy), ' (suspended)' * policy['suspended'])
          for name, policy in policies.items()], 'pack-metadata ' + str(prunes).lower()]))]
    return lines + [(LABELS[name], policy['status']) for name, policy in policies.items()
                    if policy['status']]
