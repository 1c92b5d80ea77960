"""Declares the arguments of a command as fields of its class, and parses common values."""
from argparse import ArgumentParser, ArgumentTypeError
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from ...configuration.option_values import BOOLEANS
from ...protocol.limits import MAX_NAME

DIGITS = 9                      # of a number
MOST_DAYS = 10000               # further back, there are no tids
NODE = 'NODE'                   # the shell completes node ids for an argument with this metavar


class Argument(NamedTuple):
    flags: tuple[str, ...]      # none for a positional argument
    is_exclusive: bool
    details: dict[str, Any]


def argument(*flags: str, exclusive: bool = False, **details: Any) -> Any:
    """Declare a field that is read from the command line.  Without `flags`, it is positional.

    The `details` are those of `add_argument`.  A command accepts one `exclusive` option at most.
    """
    return Argument(flags, exclusive, details)


def flag(*flags: str, help: str, exclusive: bool = False) -> Any:
    """Declare an option without a value."""
    return argument(*flags, exclusive=exclusive, action='store_true', help=help)


def add_arguments(parser: ArgumentParser, arguments: Mapping[str, Argument]) -> None:
    """Let the parser store each argument under the name of its field."""
    group = None
    for field, declared in arguments.items():
        add = parser.add_argument
        if declared.is_exclusive:
            group = group or parser.add_mutually_exclusive_group()  # argparse refuses an empty one
            add = group.add_argument
        add(*declared.flags, dest=field, **declared.details)


def number(text: str) -> int:
    if not text.isdecimal():
        raise ArgumentTypeError('%r is not a number' % text)
    if len(text) > DIGITS:
        raise ArgumentTypeError('%s is too large' % text)
    return int(text)


def up_to(most: int, noun: str = 'number') -> Callable[[str], int]:
    """Return a parser for the numbers from 1 to `most`."""
    def parse(text: str) -> int:
        value = number(text)
        if not 0 < value <= most:
            raise ArgumentTypeError('%r is not a %s from 1 to %d' % (text, noun, most))
        return value
    return parse


def number_of_days(text: str) -> float:
    try:
        days = float(text)
    except ValueError:
        days = -1
    if not 0 <= days <= MOST_DAYS:
        raise ArgumentTypeError('%r is not a number of days from 0 to %d' % (text, MOST_DAYS))
    return days


def boolean(text: str) -> bool:
    if text.lower() not in BOOLEANS:
        raise ArgumentTypeError('%r is neither true nor false' % text)
    return BOOLEANS[text.lower()]


def id_or_name(text: str) -> str:
    """Accept what may name a node.  `ClusterCommand.node_id` looks it up."""
    if not 0 < len(text) <= MAX_NAME:
        raise ArgumentTypeError('%r is neither the id nor the name of a node' % text)
    return text
