"""The help and the reference name all commands, their options, and the fields of --json."""
import argparse
import re
import runpy
from pathlib import Path

import pytest

from ...cluster.monitoring import summary
from ...configuration.options import ADMIN, BIND
from ...runtime.ask import TIMEOUT
from ...scripts import neoctl
from ...scripts.neoctl_table import TABLE
from ...setup.commands.base import RemovedOption
from .parsers import commands
from .test_show import description

ROOT = Path(__file__).parents[3]
PAGE = 'docs/reference/neoctl.md'
TEXT = (ROOT / PAGE).read_text()
SECTION = re.compile(r'(?ms)^###? ([^\n]+)\n(.*?)(?=^###? |\Z)')
SECTIONS = dict(SECTION.findall(TEXT))
OUTPUT = dict(SECTION.findall((ROOT / 'docs/reference/neoctl-output.md').read_text()))


def options(parser: argparse.ArgumentParser) -> set[str]:
    return {option for action in parser._actions for option in action.option_strings
            if not isinstance(action, RemovedOption)}


TASKS = {task: tuple(entry.name for entry in entries) for task, entries in TABLE.items()}
PARSER = neoctl.parser()
COMMANDS = dict(commands(PARSER))


def test_there_is_a_section_for_each_command() -> None:
    assert sorted(re.findall(r'(?m)^### (.*)', TEXT)) == sorted(COMMANDS)


@pytest.mark.parametrize('command', COMMANDS)
def test_all_options_are_explained(command: str) -> None:
    general = options(PARSER)
    assert all(re.search(r'[` ]%s[`, ]' % option, SECTIONS['Options'])
               for option in general - {'-h', '--help'})
    for option in options(COMMANDS[command]) - general:
        assert re.search(r'[` ]%s[`, ]' % option, SECTIONS[command]), option


def test_defaults_are_those_of_the_code() -> None:
    for option, default in ('--address', BIND[ADMIN]), ('--timeout', '%g' % TIMEOUT):
        assert re.search(r'%s [^(]*\(default:\s+%s\b' % (option, re.escape(default)),
                         SECTIONS['Options'])


@pytest.mark.parametrize('command, function', [
    ('print summary', summary.summary), ('print cluster', summary.cluster),
    ('print ids', summary.ids), ('print pt', summary.pt),
    ('print node', lambda found: summary.nodes(found)[0])])
def test_all_fields_are_named(command: str, function: object) -> None:
    assert callable(function)
    for field in function(description()):
        assert re.search(r'[`"]%s[`"]' % field, OUTPUT[command]), field


def test_each_command_is_in_exactly_one_group() -> None:
    assert sorted([name for names in TASKS.values() for name in names]) == sorted(COMMANDS)


def test_no_field_overwrites_a_general_option() -> None:
    shared = {'json', 'timeout'}        # these mean the same before and after the command
    general = {action.dest for action in PARSER._actions} | {'what', 'settings', 'command_class'}
    for command in sum(TABLE.values(), []):
        assert not command.arguments.keys() & general - shared, command.name


def test_the_help_lists_commands_by_task() -> None:
    text = neoctl.parser().format_help()
    assert 'positional arguments' not in text
    for task, names in TASKS.items():
        group = text.partition('\n%s:\n' % task)[2].partition('\n\n')[0]
        assert tuple(re.findall(r'(?m)^  (\S+(?: \S+)?)', group)) == names


def test_the_help_of_a_command_has_its_details() -> None:
    for command in sum(TABLE.values(), []):
        text = COMMANDS[command.name].format_help()
        assert ''.join(command.details.split()) in ''.join(text.split())


@pytest.mark.parametrize('columns', ['30', '300'])
def test_the_page_is_current_at_any_width(columns: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv('COLUMNS', columns)
    assert runpy.run_path(str(ROOT / 'tools/references/neoctl.py'))['pages']() == {PAGE: TEXT}


@pytest.mark.parametrize('typed', ['deploy -n', 'restore -n', 'install -n x.tar', 'uninstall -n'])
def test_commands_without_json_are_named(typed: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert neoctl.main(['--json', *typed.split()]) == 1
    assert 'has no JSON output' in capsys.readouterr().err
    assert '`%s`' % typed.split()[0] in OUTPUT['JSON'].partition('have no JSON output')[0]
