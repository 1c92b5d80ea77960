"""The layout of neoctl's help: descriptions in paragraphs."""
import argparse

from .command import Command

HAVE_OWN_VERB = 'set cluster', 'set primary', 'set staging'


class Paragraphs(argparse.HelpFormatter):
    """Wraps each paragraph of a description separately."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        fill = super()._fill_text
        return '\n\n'.join([fill(paragraph, width, indent) for paragraph in text.split('\n\n')])


def description(command: type[Command]) -> str:
    """Return the text of a command's own --help."""
    summary = command.help
    verb = command.name.split()[-1 if command.name == 'cert list' else 0]
    if verb in ('print', 'set', 'list') and command.name not in HAVE_OWN_VERB:
        summary = verb + ' ' + summary      # it continues the name of the command
    paragraphs = []
    if summary:
        paragraphs.append('%s%s.' % (summary[0].upper(), summary[1:]))
    if command.details:
        paragraphs.append(command.details)
    if command.destroys:
        paragraphs.append('Destructive. At risk: %s.' % command.destroys)
    return '\n\n'.join(paragraphs)
