"""Waits for the effect of a command that the primary has accepted, and shows its progress."""
import sys
import time

from ...cli.progress import Line
from ...cluster.formatting import printable
from ...cluster.monitoring import summary
from ...cluster.table.partition_table import PartitionTable
from ...protocol.packets import DescribeCluster
from ...protocol.types import ClusterState
from ...runtime.ask import TIMEOUT, NoAnswer
from .connection import Connection

FIRST, LAST = .05, 2.0          # seconds between two polls, increasing


class Abandoned(Exception):
    """The awaited state will never be reached; the message says why."""


class Awaited:
    """A state of the cluster, judged from its descriptions."""
    done: str                   # the command's output
    pending: str                # what to say if the operator stops waiting
    is_quick = False            # the wait has the timeout of a single request

    def state(self, description: DescribeCluster.Answer) -> str | None:
        """Describe the progress, or return None when done.  Raises Abandoned."""
        if description.state != ClusterState.RUNNING or description.table is None:
            return 'the cluster is %s: %s' % (summary.state_of(description), description.reason)
        return self.running_state(description, PartitionTable.unpack(description.table))

    def running_state(self, description: DescribeCluster.Answer,
                      table: PartitionTable) -> str | None:
        """The same while the cluster is running."""
        raise NotImplementedError


def wait(cluster: Connection, awaited: Awaited) -> str:
    """Wait for `awaited`, and return its message.

    Raises NoAnswer after --timeout, if it is abandoned, or if no admin node responds for too long.
    """
    line = Line(sys.stderr)
    pause = FIRST
    answered = time.monotonic()
    until = cluster.until
    if until is None and awaited.is_quick:
        until = answered + TIMEOUT
    try:
        while True:
            text: str | None
            try:
                text = awaited.state(cluster.describe())
            except NoAnswer as error:
                if time.monotonic() - answered > TIMEOUT:
                    raise NoAnswer('%s. %s' % (error, awaited.pending)) from error
                text = str(error)       # the admin node may be back soon
            except Abandoned as error:
                raise NoAnswer(error) from error
            else:
                answered = time.monotonic()
            if text is None:
                return awaited.done
            left = LAST if until is None else until - time.monotonic()
            if left <= 0:
                raise NoAnswer('timed out: %s. %s' % (text, awaited.pending))
            line.status(printable(text))
            time.sleep(min(pause, left))
            pause = min(LAST, 1.2 * pause)
    except KeyboardInterrupt:
        line.keep()
        print('neoctl: ' + awaited.pending, file=sys.stderr)
        raise
    finally:
        line.keep()
