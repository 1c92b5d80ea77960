"""The runner and its use of the guard, with a real master and admin node in steps."""
# ruff: noqa: F811
import json
import os
from collections.abc import Iterator
from contextlib import redirect_stdout

import pytest

from neo.cli.confirmation import Declined
from neo.commands.base.arguments import argument
from neo.commands.base.command import ClusterCommand, Command, Risk
from neo.commands.base.connection import Connection
from neo.commands.base.consent import confirm
from neo.commands.base.runner import run
from neo.protocol.packets import DescribeCluster
from neo.protocol.limits import WAIT_TIMEOUT
from neo.protocol.types import Cut
from neo.runtime.ask import TIMEOUT
from neo.runtime.system.output import program
from neo.scripts.neoctl import shared_parser

from ..advice.following import Stepped, _Admins
from ..advice.written import Written
from ..master.test_finalize import settled
from ..scripts.test_guard import terminal  # noqa: F401
from ..simulation.test_master_changes import shown as shown_masters
from .prepared import command_of, connection


@pytest.fixture
def neoctl(terminal):
    desk = settled()
    return Stepped(desk.talk, desk.storages)


class Local(Command):

    def run(self) -> None:
        pass


class Configured(Local):
    reads_settings = True


class Harmless(ClusterCommand):

    def run(self) -> str:
        return 'done'


class ReadOnly(Harmless):
    read_only = True


class Destructive(Harmless):
    destroys = 'all'

    def risks(self) -> Iterator[Risk]:
        yield from ()


class Previewed(Destructive):

    def preview(self) -> str:
        return 'plan'


def run_as(command_class, typed, admins=lambda *_: None):
    """Run a command of this class, with the options of another one."""
    command = command_class(shared_parser().parse_args(typed.split()))
    assert run(command, admins) == 0
    return command


def test_a_destructive_command_needs_risks():
    class Uninstall(Command):
        destroys = 'all'
    with pytest.raises(TypeError, match='needs both'):
        class Erase(ClusterCommand):
            destroys = 'all'
    with pytest.raises(TypeError, match='needs both'):
        class Undeclared(Destructive):
            destroys = ''


@pytest.mark.parametrize('field', ['name', 'destroys', 'read_only', 'cluster', 'run', 'yes'])
def test_an_argument_cannot_hide_what_the_runner_uses(field):
    with pytest.raises(TypeError, match='rename the argument ' + field):
        type('Hiding', (Harmless,), {field: argument('--option')})


@pytest.mark.parametrize('command_class', [Configured, Local])
def test_local_commands(command_class, monkeypatch, capsys):
    monkeypatch.setenv('NEO_ADMINS', 'x')
    run_as(command_class, 'stop', admins=None)
    assert ('NEO_ADMINS' in capsys.readouterr().err) == (command_class is Configured)


@pytest.mark.parametrize('typed, limits', [
    ('stop', (TIMEOUT, WAIT_TIMEOUT)), ('stop -t 7', (7, 7))])
def test_time_limits(typed, limits):
    cluster = run_as(Harmless, typed).cluster
    assert (cluster.timeout, cluster.wait_timeout) == limits


def test_every_change_requires_the_masters(tmp_path):
    file, required = tmp_path / 'conf', []
    file.write_text('[DEFAULT]\nmasters = db1:10000\n[admin]\n')
    for command_class in ReadOnly, Harmless, Destructive:
        run_as(command_class, '-f %s finalize' % file, lambda *given: required.append(given[-2:]))
    assert [(masters and masters.text, destroys) for masters, destroys in required] == [
        (None, False), ('db1:10000', False), ('db1:10000', True)]


def test_a_dry_run_shows_the_loss(neoctl):
    neoctl('set', 'pack-gc', 'false')
    for _ in range(2):
        assert neoctl('set', 'pack-gc', 'true', '-n').startswith('packs would remove')
    assert json.loads(neoctl('check', '-n', '--json')) == {'message': 'nothing would be lost'}


@pytest.mark.parametrize('command_class, typed, shown', [
    (Destructive, 'finalize -n', 'nothing would be lost'), (Previewed, 'finalize -n', 'plan'),
    (Harmless, 'finalize -n', 'nothing would be lost'), (Previewed, 'finalize', 'done')])
def test_a_dry_run_never_reaches_the_action(command_class, typed, shown, capsys):
    run_as(command_class, typed)
    assert capsys.readouterr().out == shown + '\n'


@pytest.mark.parametrize('typed, status', [('finalize -n', 1), ('finalize', 0)])
def test_lost_output_fails_only_a_run_that_exists_to_print(typed, status):
    command = Previewed(shared_parser().parse_args(typed.split()))
    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, 'w') as closed_pipe, redirect_stdout(closed_pipe):
        assert program('neoctl')(run)(command, lambda *_: None) == status


def test_a_result_has_its_own_data(neoctl):
    assert json.loads(neoctl('print', 'holds', '--json')) == {'holds': [], 'problems': []}


def test_nodes_are_looked_up(neoctl):
    assert 'there is no node nobody' in neoctl.refused('kill', 'nobody')
    assert 'there is no node nobody' in neoctl.refused('drop', 'nobody')
    assert 'there is no master M9' in neoctl.refused('drop', 'M9')


def test_a_master_is_not_dropped_like_a_storage():
    site = Written(masters=3)
    assert '"warnings": [' in site.neoctl('drop', 'M3', '-n', '--json')
    assert 'M3' in shown_masters(site.sim)


def test_the_action_follows_only_consent(neoctl, terminal):
    before = neoctl.ask(DescribeCluster()).table
    for answer, status in ('no\n', 1), ('yes\n', 0):
        assert neoctl.ask(DescribeCluster()).table == before
        assert neoctl.run('finalize', terminal=terminal(answer)).status == status
    assert neoctl.ask(DescribeCluster()).table != before


@pytest.mark.parametrize('flag, loss, unasked, is_terminal, is_guarded', [
    ('', 'all', 'count down', False, True), ('', '', 'count down', False, False),
    ('-y', 'all', 'count down', True, False),
    ('', 'all', 'proceed', False, False), ('', 'all', 'proceed', True, True)])
def test_what_is_guarded(neoctl, terminal, flag, loss, unasked, is_terminal, is_guarded):
    screen = terminal('') if is_terminal else terminal('', ['stderr'])
    admins = _Admins(neoctl, 60)
    until = admins.until
    command = command_of('finalize', *flag.split())
    command.cluster = Connection(admins, 60, {})
    assert confirm(command, Risk(lambda _: loss, None, unasked)) == is_guarded
    assert ('Hosts: ' in screen.getvalue()) == is_guarded
    assert admins.until > until or not is_guarded


def test_consent_is_for_one_cluster(neoctl):
    def confirmed(loss, *descriptions):
        answers = iter(descriptions)
        command = command_of('finalize')
        command.cluster = connection(lambda request: next(answers))
        return confirm(command, Risk(lambda _: loss))
    one, other, starting, truncated = [neoctl.ask(DescribeCluster()) for _ in range(4)]
    other.cluster_id, starting.table = b'x' * 16, None
    truncated.table = one.table._replace(cuts=(Cut(b'former', b'history', 0, 0, ()),))
    assert confirmed('all', one, starting) and confirmed('all', starting, one)
    assert not confirmed('', one, other)
    for after in other, truncated:
        with pytest.raises(Declined):
            confirmed('all', one, after)
