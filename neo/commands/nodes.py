"""`neoctl may-stop`, `maintenance` and `kill`: stopping a node that stays in the cluster."""
from argparse import ArgumentTypeError

from ..cluster.durations import period_text, seconds_in
from ..cluster.ids import LETTERS
from ..cluster.monitoring.may_stop import why_not_stop
from ..protocol.limits import LONGEST_MAINTENANCE, MAINTENANCE
from ..protocol.packets import KillNode, SetMaintenance
from .base.arguments import NODE, argument, flag, id_or_name
from .base.command import ClusterCommand, Output, Result


class MayStop(ClusterCommand):
    name = 'may-stop'
    help = 'exit with 0 if this node can safely be stopped now, otherwise with 1 and the reason'
    read_only = True
    node_kinds = LETTERS

    node: str = argument(type=id_or_name, metavar=NODE)

    def run(self) -> Output:
        id = self.node_id(self.node)
        reason = why_not_stop(self.cluster.describe(), id)
        if reason is None:
            return Result({'may_stop': True, 'reason': None}, ['%s can be stopped' % id])
        return Result({'may_stop': False, 'reason': reason}, [reason], status=1)


def _maintenance_period(text: str) -> int:
    seconds = seconds_in(text)
    if not seconds or seconds > LONGEST_MAINTENANCE:
        raise ArgumentTypeError('%r is not a duration from 1s to %s, such as 30m' % (
            text, period_text(LONGEST_MAINTENANCE)))
    return seconds


class Maintenance(ClusterCommand):
    name = 'maintenance'
    help = ('announce work on a storage, master, machine or zone: meanwhile its copies are not'
            ' rebuilt, and it raises no alerts')
    details = """The node may already be down. Corrupt records, a cluster that is not serving, and
        trouble with the only readable copy of a partition are still reported.

        A slow storage is not bypassed meanwhile if the stop needs it, so it slows the site.
        Otherwise its bypass continues, even if only one copy stays readable. No bypass begins
        while another copy of that storage's data is down.

        Maintenance lasts at most 30 days; repeat the command to extend it. Only time in which the
        cluster serves counts. When it ends, a storage that has been away for `rebuild-after` is
        rebuilt at once."""

    target: str = argument(type=id_or_name, metavar='NODE|MACHINE',
                           help='id or name of a node, a `topology` label or its zone, or a host')
    seconds: int = argument(
        '--for', exclusive=True, type=_maintenance_period, metavar='DURATION', default=MAINTENANCE,
        help='when the maintenance expires, such as 30m (default: %s)' % period_text(MAINTENANCE))
    end: bool = flag('--end', exclusive=True, help='end the maintenance now')

    def run(self) -> Output:
        seconds = 0 if self.end else self.seconds
        return self.cluster.ask(SetMaintenance(self.target, seconds)).message


class Kill(ClusterCommand):
    name = 'kill'
    help = 'stop a storage or an admin node, or disconnect a client to release its locks'
    details = """A storage remains a member, and a client reconnects. Refused for masters, and for a
        storage with the only copy of a partition."""
    node_kinds = LETTERS

    node: str = argument(type=id_or_name, metavar=NODE)

    def run(self) -> Output:
        return self.cluster.ask(KillNode(self.node_id(self.node))).message
