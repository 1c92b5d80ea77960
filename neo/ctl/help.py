"""The layout of neoctl's help: descriptions in paragraphs."""
import argparse

HAVE_OWN_VERB = 'set cluster', 'set primary', 'set staging'


class Paragraphs(argparse.HelpFormatter):
    """Wraps each paragraph of a description separately."""

    def _fill_text(self, text: str, width: int, indent: str) -> str:
        fill = super()._fill_text
        return '\n\n'.join([fill(paragraph, width, indent) for paragraph in text.split('\n\n')])


def description(name: str, summary: str, details: str, destroys: str) -> str:
    """Return the text of a command's own --help."""
    verb = name.split()[-1 if name == 'cert list' else 0]
    if verb in ('print', 'set', 'list') and name not in HAVE_OWN_VERB:
        summary = verb + ' ' + summary      # it continues the name of the command
    paragraphs = [summary and '%s%s.' % (summary[0].upper(), summary[1:]),
                  details, destroys and 'Destructive. At risk: %s.' % destroys]
    return '\n\n'.join(filter(None, paragraphs))
