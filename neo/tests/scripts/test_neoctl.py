"""What neoctl prints of what a cluster says."""
from typing import Any

import pytest

from neo.commands.base.admins import Admins
from neo.protocol.packets import DescribeCluster, Error, Identify, KillNode
from neo.protocol.types import ClusterState, ErrorCode
from neo.runtime.ask import NoAnswer
from neo.scripts import neoctl

from ..ctl.test_show import description
from ..ports import closed_address
from ..runtime.toys import Toy, running


class Admin(Toy):
    """Its cluster has names and messages that would clear a screen."""

    def received(self, connection, packet, request_id):
        answer: Any = Error(ErrorCode.REFUSED, 'no\x1b[2J')
        if type(packet) is Identify:
            answer = Identify.Answer('A1', 'A0', None, None, 0, 0, 0, 0)
        elif type(packet) is KillNode:
            answer = KillNode.Answer('done\x1b[2J')
        elif type(packet) is DescribeCluster:
            answer = description(reason='\x1b[2J', state=ClusterState.RECOVERING, table=None)
            answer.nodes = tuple([info._replace(name='\x1b[2J') for info in answer.nodes])
        self.reply(connection, answer, request_id)


class Mute(Toy):
    """It hangs."""

    def received(self, connection, packet, request_id):
        pass


class Lost(Admin):
    """It has no primary."""

    def received(self, connection, packet, request_id):
        if type(packet) is DescribeCluster:
            self.reply(connection, description(
                primary=None, table=None, state=ClusterState.RECOVERING), request_id)
        elif type(packet) is KillNode:
            self.reply(connection, Error(ErrorCode.NOT_READY, 'nobody leads'), request_id)
        else:
            super().received(connection, packet, request_id)


@pytest.mark.long
def test_of_several_admin_nodes_one_is_asked_that_can_answer(
        capsys: pytest.CaptureFixture[str]) -> None:
    with running(Mute()) as (mute, _, _), running(Lost()) as (lost, _, _), \
            running(Admin()) as (good, _, _):
        def said(timeout: str, *addresses: tuple[str, int]) -> str:
            neoctl.main(['-a', ','.join(['%s:%d' % address for address in addresses]),
                         '-t', timeout, 'kill', 'S1'])
            return ''.join(capsys.readouterr())
        assert said('20', mute, lost, good) == 'done\\x1b[2J\n'
        assert said('20', lost) == said('20', mute, lost) == 'neoctl: nobody leads\n'
        assert said('.2', mute, closed_address()).count('no answer within 0.2 s') == 1


class Busy(Admin):
    """It describes the cluster, but never finishes a command."""

    def received(self, connection, packet, request_id):
        if type(packet) is not KillNode:
            super().received(connection, packet, request_id)


@pytest.mark.long
def test_a_request_at_the_time_limit_is_not_cut_short() -> None:
    with running(Busy()) as (address, _, _):
        ask = Admins([address], 30, None)
        ask(DescribeCluster())
        ask.until = 0
        with pytest.raises(NoAnswer, match='within 2 s'):
            ask(KillNode('S1'))


@pytest.mark.long
@pytest.mark.parametrize('typed, status', [
    ('print node', 0), ('watch -t 2', 0), ('kill S1', 0), ('tweak', 1),
    ('print summary --check', 2)])
def test_names_and_messages_are_text(typed: str, status: int,
                                     capsys: pytest.CaptureFixture[str]) -> None:
    with running(Admin()) as (address, _, _):
        assert neoctl.main(['-a', '%s:%d' % address, *typed.split()]) == status
    assert r'\x1b[2J' in (said := ''.join(capsys.readouterr())) and '\x1b' not in said


@pytest.mark.parametrize('typed', [
    'print summary --check --tiemout 5', '-t soon print summary --check', 'print sumary --check',
    '--check', 'print summary --check=yes', 'print summary --check -a', 'watch --json --check',
    'print summary --chek', 'print summary -check', 'print summary --chcek --json'])
def test_usage_errors_of_a_check_are_unknown_and_not_critical(
        typed: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert neoctl.main(typed.split()) == 3
    out, err = capsys.readouterr()
    assert not err and '--help' in out
    assert '"status": "UNKNOWN"' in out if '--json' in typed else (
        out.startswith('UNKNOWN: neoctl: ') and out.count('\n') == 1)
