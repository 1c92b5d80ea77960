"""What leads from one history of a cluster to the next: truncations, and starts that were forced
(docs/design/history.md, masters.md).  Plain functions of the cuts of a table.

A tid alone does not say whether what has it was removed: it may have come back since.  Whoever
knows of it is of some history, and so is what he knows.
"""
from ...protocol.types import MAX_TID

LEFT_OUT = ('the cluster was force-started without it, and its database belongs to the previous'
            ' timeline. That database may have the only copy of the last commits, so save it. To'
            ' use the storage again, start it with an empty database')

PACKED = 'the state at %s no longer exists: the history was packed up to %s'
REFRESHED = b'refresh'          # ends the id of each timeline that a refresh begins


def history_of(cuts, first):
    """The history of a cluster that was created with `first`."""
    return cuts[-1].history if cuts else first


def knows(cuts, first, history):
    """Is that the present history, or one of before?"""
    return history == history_of(cuts, first) or any(cut.former == history for cut in cuts)


def is_left_out(cuts, history, identity):
    """Was a start forced, since that history, without the node of that identity?"""
    return any(cut.kept and identity not in cut.kept for cut in since(cuts, history))


def since(cuts, history):
    """Those by which that history has ended, and all later ones."""
    return cuts[len(made(cuts, history)):]


def missed(cuts, history):
    """`(tid, last)`: who is of that history has to remove what is above `tid` and not above `last`
    to be of the present one, which may be nothing; None if it is."""
    cuts = since(cuts, history)
    return (min(it.tid for it in cuts), max(it.last for it in cuts)) if cuts else None


def made(cuts, history):
    """Those after which that history has come."""
    for number, cut in enumerate(cuts):
        if cut.former == history:
            return cuts[:number]
    return cuts


def is_removed(cuts, tid):
    """Was what had this tid removed?"""
    return any(cut.tid < tid <= cut.last for cut in cuts)


def binding(cuts):
    """Those whose tids stay used, each up to where they do: what they have removed can't come back
    with its tids, as long as no truncation with a term goes below it."""
    found, lowest = [], MAX_TID
    for cut in reversed(cuts):
        if cut.term:
            lowest = min(lowest, cut.tid)
        if cut.tid < min(cut.last, lowest):
            found.append(cut._replace(last=min(cut.last, lowest)))
    return found[::-1]


def as_of_now(cuts, history, tid):
    """What somebody of that history says he has heard of is this in the present one."""
    return min([tid, *[cut.tid for cut in since(cuts, history) if cut.term]])


def forced(cuts):
    """The histories in which a start was forced."""
    return {cut.history for cut in cuts if cut.kept}


def left_by_force(cuts):
    """Return the timelines from before the last forced start."""
    count = max([number for number, cut in enumerate(cuts, 1) if cut.kept], default=0)
    return tuple(cut.former for cut in cuts[:count])


def kept_below(cuts, tid):
    """The lowest tid to which a copy has to be complete that should have this one: the tid itself,
    if no forced start has removed that."""
    return min([cut.tid for cut in cuts if cut.kept and cut.tid < tid <= cut.last], default=tid)
