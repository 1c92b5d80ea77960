"""Makes the command that neoctl would run for some words, for tests of its single steps."""
from collections.abc import Callable, Sequence
from types import SimpleNamespace
from typing import Any

from neo.commands.base.command import Print
from neo.commands.base.connection import Connection
from neo.protocol.packets import DescribeCluster
from neo.protocol.types import NodeInfo
from neo.scripts.neoctl import shared_parser


def command_of(*words: str) -> Any:
    options = shared_parser().parse_args(words)
    return options.command_class(options)


def connection(ask: Callable[[Any], Any], timeout: float | None = None) -> Connection:
    """Return a connection that sends its requests to a function."""
    class Sender:
        until = None

        def __call__(self, request: Any) -> Any:
            return ask(request)
    return Connection(Sender(), timeout, {})


def request_of(words: Sequence[str], nodes: Sequence[NodeInfo] = ()) -> Any:
    """Return the request that carries a command out, in a cluster with these nodes."""
    class Sent(Exception):
        pass

    def ask(request: Any) -> Any:
        if type(request) is DescribeCluster:
            return SimpleNamespace(nodes=nodes, primary='M1', table=None, clock_gaps=())
        raise Sent(request)
    command = command_of(*words)
    command.cluster = connection(ask)
    command.prepare()
    if isinstance(command, Print):
        return DescribeCluster()
    try:
        if command.dry_run and not command.destroys:
            command.preview()
        else:
            command.run()
    except Sent as sent:
        return sent.args[0]
    raise AssertionError('nothing was sent')


def printed(description: DescribeCluster.Answer, *words: str) -> list[str]:
    """Return the lines that `neoctl print WORDS` shows for this description."""
    command = command_of('print', *words)
    return list(command.lines(description))
