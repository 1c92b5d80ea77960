"""Each command of each program is declared harmless or destructive."""
import tomllib
from argparse import ArgumentParser, _SubParsersAction
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

from neo.cli.effects import HARMLESS
from neo.configuration.options import DAEMONS, parser_of
from neo.scripts.backup_options import DESTROYS, TAKES

PROJECT = tomllib.loads((Path(__file__).parents[3] / 'pyproject.toml').read_text())['project']


def commands(parser: ArgumentParser) -> Iterator[ArgumentParser]:
    """Yield all commands, even hidden ones."""
    groups = [action for action in parser._actions if isinstance(action, _SubParsersAction)]
    if not groups:
        yield parser
    for group in groups:
        for inner in group.choices.values():
            yield from commands(inner)


@pytest.mark.parametrize('program', PROJECT['scripts'])
def test_each_command_is_harmless_or_has_the_options_of_the_guard(program: str) -> None:
    needed = {'--dry-run': 'dry_run', '--yes': 'yes', '-y': 'yes'}
    if program in DAEMONS:
        parser = parser_of(program, '')
        needed['-n'] = 'name'           # as in all releases
    else:
        module = 'server_processes' if program == 'neoserver' else program
        parser = import_module('neo.scripts.' + module).parser()
        needed['-n'] = 'dry_run'
    for command in commands(parser):
        destroys = command.get_default('destroys')
        assert destroys is not None, '%s must call effects.declare' % command.prog
        if destroys != HARMLESS:
            found = {flag: action.dest for flag, action in command._option_string_actions.items()}
            assert needed.items() <= found.items(), command.prog


def test_each_job_of_neobackup_is_harmless_or_has_a_dry_run() -> None:
    for job, options in TAKES.items():
        assert (DESTROYS[job] != HARMLESS) == ('dry_run' in options), job
