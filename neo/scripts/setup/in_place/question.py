"""What the operator reads before and after a restore in place."""
import json
import shlex
import sys
from contextlib import suppress

from ....backup.store.commits import last_tid
from ....backup.store.directory import Directory
from ....backup.store.errors import BackupError
from ....client.exception import BrokenData
from ....cluster.formatting import printable
from ....cluster.ids import tid_text
from ....commands.base.losses import COUNTED
from ....commands.truncate import Removal
from ....copying.backup.choice import Choice
from ....copying.cluster.in_place import ReplacedCluster
from ....protocol.types import BackupPoint
from ....setup.install.job_process import CONSENT, QUESTION

SECOND_SITE = ('the second site follows this restore: it removes the same data, and so cannot'
               ' bring that back afterwards. Stop its applications too, or they may read partial'
               ' data')
NO_UNDO = ('THIS CANNOT BE UNDONE, and what it removes may be lost forever. The present data is not'
           ' backed up: %s')
FIXED_EARLIER = ('an earlier run of this command has chosen the point. The backup now ends later,'
                 ' at %s: for another point, use --at')
EARLIER = ('The backup of the lost cluster is in %s, where nothing expires any more: delete it once'
           ' the new backup is complete, and you no longer need its points in time')


def say(text: str) -> None:
    print(printable(text), flush=True)


def ask(lines: list[str], about: str) -> None:
    """Return if the operator agrees.  Otherwise, neoctl exits and closes the input."""
    print(QUESTION + json.dumps(['\n'.join(lines), about]), flush=True)
    if sys.stdin.readline() != CONSENT:
        raise KeyboardInterrupt


def title(point: BackupPoint) -> str:
    return '%s, in branch %d of %s' % (tid_text(point.tid), point.branch, point.location)


def command(options: list[str]) -> str:
    return '`neoctl restore --in-place %s`' % shlex.join(options)


def removal(cluster: ReplacedCluster, directory: Directory, choice: Choice) -> str:
    """Describe the transactions that the cluster has, and the restored point lacks."""
    branch, point = choice
    state = cluster.state
    common = 0
    with suppress(BackupError):
        common = last_tid(directory, branch, point)
    if not (common and cluster.has(common)):
        return ('the cluster does not have that point in its history, so any of its transactions'
                ' may be removed. The last one is %s' % tid_text(state.last))
    tids = []
    with suppress(BrokenData):
        tids = cluster.tids_after(point, COUNTED)
    if not tids and point < state.last:
        return ('all transactions after %s would be removed, up to %s. Their metadata is damaged,'
                ' so they cannot be counted' % (tid_text(point), tid_text(state.last)))
    return Removal(point, len(tids), min(tids, default=0), state.last, len(tids) == COUNTED).text()
