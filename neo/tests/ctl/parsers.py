"""Lists the commands of a parser, for the reference pages and their tests."""
import argparse
from collections.abc import Iterator


def commands(parser: argparse.ArgumentParser, name: str = '') -> Iterator[
        tuple[str, argparse.ArgumentParser]]:
    """Yield the full name and the parser of each command that is not hidden."""
    groups = [action for action in parser._actions
              if isinstance(action, argparse._SubParsersAction)]
    if not groups:
        yield name, parser
    for group in groups:
        for listed in group._choices_actions:
            yield from commands(group.choices[listed.dest], (name + ' ' + listed.dest).strip())
