"""The arguments of a command, as data."""
from argparse import ArgumentParser
from collections.abc import Iterable
from functools import cache, partial
from typing import Any

Argument = tuple[tuple[str, ...], bool, dict[str, Any]]


def argument(*names: str, exclusive: bool = False, **details: Any) -> Argument:
    """Take what `add_argument` takes.  A command accepts only one of its `exclusive` options."""
    return names, exclusive, details


flag = partial(argument, action='store_true')


def add_arguments(parser: ArgumentParser, arguments: Iterable[Argument]) -> None:
    group = cache(parser.add_mutually_exclusive_group)      # argparse refuses an empty one
    for names, exclusive, details in arguments:
        (group() if exclusive else parser).add_argument(*names, **details)
