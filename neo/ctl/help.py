"""The layout of neoctl's help: descriptions in paragraphs."""
import argparse
from collections.abc import Iterator

from .details import DETAILS


class Paragraphs(argparse.HelpFormatter):
    """Wraps each paragraph of a description separately."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        fill = super()._fill_text
        return '\n\n'.join([fill(paragraph, width, indent) for paragraph in text.split('\n\n')])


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


def description(name: str, summary: str, destroys: str) -> str:
    """Return the text of a command's own --help."""
    verb = name.split()[-1 if name == 'cert list' else 0]
    if verb in ('print', 'set', 'list') and name not in ('set cluster', 'set primary'):
        summary = verb + ' ' + summary      # it continues the name of the command
    paragraphs = [summary and '%s%s.' % (summary[0].upper(), summary[1:]),
                  DETAILS.get(name, ''), destroys and 'Destructive. At risk: %s.' % destroys]
    return '\n\n'.join(filter(None, paragraphs))
