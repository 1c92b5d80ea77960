"""The layout of neoctl's help: commands grouped by task, and descriptions in paragraphs."""
import argparse
from collections.abc import Iterator

from .details import DETAILS

TASKS = {
    'Inspect the cluster': (
        'print summary', 'watch', 'print node', 'print pt', 'print cluster', 'print primary',
        'print ids', 'top'),
    'Install and upgrade': ('init', 'deploy', 'install', 'finalize', 'uninstall'),
    'Start and stop': (
        'may-stop', 'maintenance', 'set primary', 'kill', 'start', 'stop', 'set cluster'),
    'Add and remove nodes': ('add', 'tweak', 'drain', 'drop'),
    'Keep the copies healthy': ('set replicas', 'set rebuild-after', 'set check-every', 'check'),
    'Free space': (
        'set keep-history', 'set collect-every', 'pack', 'print pack', 'set pack-gc',
        'set pack-metadata', 'shrink', 'print holds', 'retire', 'release'),
    'Restore and roll back': ('restore', 'truncate', 'resume'),
    'Keep blobs in S3': (
        'set blob-store', 'print blobs', 'blobs move', 'blobs check', 'set blob-grace',
        'blobs suspend', 'blobs resume', 'blobs unpin', 'blobs forget'),
    'Use a second site': ('standby', 'drill', 'switchover', 'takeover', 'print rescued'),
    'Manage certificates': (
        'cert init', 'cert node', 'cert client', 'cert operator', 'cert monitor', 'cert revoke',
        'cert list'),
}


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


def arrange_help(parser: argparse.ArgumentParser) -> None:
    """List the commands by task, and add the details to their descriptions."""
    parsers = dict(commands(parser))
    # The actions of a group are only displayed: parsing uses those of the parser.
    parser._positionals._group_actions.clear()
    for task, names in TASKS.items():
        group = parser.add_argument_group(task)
        for name in names:
            command = parsers[name]
            summary = str(command.description)
            group._group_actions.append(argparse.Action([], name, help=summary.partition('. ')[0]))
            verb = name.split()[-1 if name == 'cert list' else 0]
            if verb in ('print', 'set', 'list') and name not in ('set cluster', 'set primary'):
                summary = verb + ' ' + summary      # it continues the name of the command
            command.description = ('%s%s.\n\n%s' % (
                summary[0].upper(), summary[1:], DETAILS.get(name, ''))).strip()
            if destroys := command.get_default('destroys'):
                command.description += '\n\nDestructive. At risk: %s.' % destroys
            command.formatter_class = Paragraphs
