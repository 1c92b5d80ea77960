"""What a cluster has recorded about its right to write a backup (docs/design/server.md, "Who writes
the backup").  The primary keeps these claims in a note, and the writing member on its volume."""
from collections.abc import Iterable

from ..protocol.limits import MAX_WRITER_CLAIMS
from ..protocol.types import WriterClaim

# As the `token`, once another cluster has written the record.  No record has either of them.
OUTDATED = 'outdated'           # this cluster has admitted no application since
SERVED = ''                     # it has, so it may have commits that nobody else has
# As the `rival`: this cluster has seen the other one at work, and is a copy for good.
ALIVE = 'alive'


def is_intact(claim: WriterClaim) -> bool:
    """Return whether the cluster was the last writer that it knows of."""
    return claim.token not in (OUTDATED, SERVED)


def rank(claim: WriterClaim) -> tuple[int, bool, bool, bool]:
    """Order the claims to one backup.  A verdict outranks the claim that it has replaced, which
    other members may still have on their volumes."""
    return claim.beat, not is_intact(claim), claim.rival == ALIVE, claim.token == SERVED


def merged(known: Iterable[WriterClaim], others: Iterable[WriterClaim],
           wins_tie: bool = False) -> tuple[WriterClaim, ...]:
    """Return the latest claim to each backup.  The one that has changed last comes last."""
    claims = {claim.site: claim for claim in known}
    for other in others:
        claim = claims.get(other.site)
        if claim is None or rank(other) > rank(claim) or wins_tie and rank(other) == rank(claim):
            claims.pop(other.site, None)
            claims[other.site] = other
    return tuple(claims.values())[-MAX_WRITER_CLAIMS:]
