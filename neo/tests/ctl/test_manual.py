"""docs/neoctl.md names all commands, their options, and the fields of --json."""
import argparse
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

from ...cluster.monitoring import summary
from ...configuration.options import ADMIN, BIND
from ...runtime.ask import TIMEOUT
from ...scripts import neoctl
from .test_show import description

PAGE = Path(__file__).parents[3] / 'docs' / 'neoctl.md'
TEXT = PAGE.read_text()
SECTIONS = dict(re.findall(r'(?ms)^###? ([^\n]+)\n(.*?)(?=^###? |\Z)', TEXT))


def commands(parser: argparse.ArgumentParser, name: str = '') -> Iterator[
        tuple[str, argparse.ArgumentParser]]:
    """`(what is typed, its parser)` of each that is listed."""
    groups = [action for action in parser._actions
              if isinstance(action, argparse._SubParsersAction)]
    if not groups:
        yield name, parser
    for group in groups:
        for listed in group._choices_actions:
            yield from commands(group.choices[listed.dest], (name + ' ' + listed.dest).strip())


def options(parser: argparse.ArgumentParser) -> set[str]:
    return {option for action in parser._actions for option in action.option_strings}


COMMANDS = dict(commands(neoctl.parser()))


def test_there_is_a_section_for_each_command() -> None:
    assert sorted(re.findall(r'(?m)^### (.*)', TEXT)) == sorted(COMMANDS)


@pytest.mark.parametrize('command', COMMANDS)
def test_all_options_are_explained(command: str) -> None:
    general = options(neoctl.parser())
    assert all('`%s`' % option in SECTIONS['Options'] for option in general - {'-h', '--help'})
    for option in options(COMMANDS[command]) - general:
        assert re.search(r'`%s[` ]' % option, SECTIONS[command]), option


def test_defaults_are_those_of_the_code() -> None:
    for option, default in ('--address', BIND[ADMIN]), ('--timeout', '%g' % TIMEOUT):
        assert re.search(r'`%s`[^|]*\| %s \|' % (option, re.escape(default)), SECTIONS['Options'])


@pytest.mark.parametrize('command, function', [
    ('print summary', summary.summary), ('print cluster', summary.cluster),
    ('print ids', summary.ids), ('print pt', summary.pt),
    ('print node', lambda found: summary.nodes(found)[0])])
def test_all_fields_are_named(command: str, function: object) -> None:
    assert callable(function)
    for field in function(description()):
        assert re.search(r'[`"]%s[`"]' % field, SECTIONS[command]), field
