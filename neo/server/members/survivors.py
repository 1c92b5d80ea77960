"""Whether the status advises a forced start or a restore, after most volumes of a cluster are lost.
Nothing here does I/O."""
from collections.abc import Mapping

from ...cluster.ids import tid_text
from ...commands.base.losses import backup_comparison
from ...protocol.types import PlaceState, ServerState

MAY_BE_BEHIND = 'The volume of %s ends at %s, and it is unknown whether later commits were made'
BEHIND = 'The volume of %s was behind, and ends at %s'
PARTIAL = 'No other volume has all of the data'
NO_BACKUP = 'No server that answers has a backup'
COMPARE = ('It is unknown whether the remaining volumes are up to date. If the others are lost,'
           ' compare them with the backup: run `neoctl start --force -n`')
FORCE = 'If the other volumes are lost for good, run `neoctl start --force`'
RESTORE = ('If the other volumes are lost for good, start each of their servers with an empty one,'
           ' and run `neoctl restore --in-place`')


def advice_after_loss(states: Mapping[str, ServerState], own: str) -> str:
    """`states` has the servers that answer, by host.  The status is that of the host `own`.

    No survivor knows that it is up to date: the others may have continued without it."""
    kept = {host: state.last_commit for host, state in states.items()
            if state.last_commit is not None and state.cluster_id is not None}
    if not kept:
        return COMPARE
    survivor = max(kept, key=kept.__getitem__)
    last_kept = kept[survivor]
    if not last_kept:
        return '%s. %s' % (PARTIAL, RESTORE)
    template = BEHIND if states[survivor].is_behind else MAY_BE_BEHIND
    volume = template % (survivor, tid_text(last_kept))

    backups = {host: state.last_saved for host, state in states.items()
               if state.place != PlaceState.NONE}
    if not backups:
        return '%s. %s. %s' % (volume, NO_BACKUP, FORCE)
    last_saved = max(tid or 0 for tid in backups.values())
    comparison = backup_comparison(last_kept, last_saved)
    if last_saved > last_kept:
        holders = [host for host, tid in backups.items() if tid == last_saved]
        where = '' if own in holders else ' on ' + holders[0]
        return '%s. %s. %s%s' % (volume, comparison, RESTORE, where)
    if None in backups.values():
        return COMPARE
    return '%s. %s. %s' % (volume, comparison, FORCE)
