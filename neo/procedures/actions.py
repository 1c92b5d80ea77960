"""The actions of neoctl that are too short for a module of their own."""
from argparse import Namespace
from collections.abc import Callable

from ..cluster.formatting import printable
from ..configuration.options import UsageError
from ..ctl.commands import Misused
from ..protocol.packets import ChangeMasters, DescribeCluster
from ..protocol.types import ClusterState, Policies
from . import masters, watching
from .call import Call, Result
from .waiting import answer_when_ready, wait

MasterRequest = Callable[[Namespace, DescribeCluster.Answer], ChangeMasters | None]


def send(call: Call) -> Result:
    """Send the command's request, and wait for its effect."""
    command = call.command
    answer = call.ask(command.request)
    if command.awaited is not None and command.awaited.is_due(answer):
        wait(call.ask, command.awaited, call.ask.until)
        answer.message = command.awaited.done
    if call.is_json:
        return Result(command.data(answer), [], command.status(answer))
    return Result(None, command.show(answer), command.status(answer))


def send_when_ready(call: Call) -> str:
    return answer_when_ready(call.ask, call.command.request).message


def start(call: Call) -> Result | str:
    if call.found == ClusterState.RUNNING:
        return 'the cluster is running: it has started without force'
    return send(call)


def change_masters(call: Call, make: MasterRequest,
                   description: DescribeCluster.Answer) -> Result | None:
    """Carry out `add` or `drop` if it is about a master."""
    try:
        request = make(call.options, description)
    except ValueError as error:
        raise Misused('%s: %s' % (call.options.command, error)) from None
    if request is None:
        return None
    answer = masters.change(call.ask, request, call.ask.until)
    return Result({'message': answer.message, 'warnings': answer.warnings}, [answer.message])


def check(call: Call) -> Result | str:
    """Start the comparison of the copies, and check the buckets meanwhile."""
    table = call.describe().table
    text = call.ask(call.command.request).message
    if table is None or not Policies.of(table.policies).blobs.buckets:
        return text
    if call.options.arguments != [(None, None)]:
        return Result({'message': text, 'blobs': None},
                      [text, 'the buckets were not checked: run `neoctl blobs check`'])
    from .blobs import blob_commands
    if not call.is_json:
        print(printable(text), flush=True)
    result = blob_commands.check(call)
    return result._replace(data={'message': text, 'blobs': result.data})


def watch(call: Call) -> None:
    if call.is_json:
        raise Misused('watch: --json is not supported; use `print summary --json`')
    watching.watch(call.ask, call.ask.until)


def certify(call: Call) -> Result:
    try:
        from . import certificates
    except ImportError:
        raise UsageError('`neoctl cert` needs cryptography 42 or later: pip install cryptography')
    lines, data = certificates.run(call.options)
    return Result(data, lines)
