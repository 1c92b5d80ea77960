"""Why a running cluster keeps applications out.  Admission and the status both ask here."""
from ..protocol.types import ClientKind, Refusal, RefusalCause
from .serving.parts import Serving

UNFINISHED_RESTORE = ('a restore has not finished. If `neoctl restore --in-place` is no longer'
                      ' running, repeat it')
UNFINISHED_REFRESH = 'the refresh of this staging copy has not finished'


def refusals(serving: Serving | None, of_server: str) -> list[Refusal]:
    """Return all that are in force.  A client is told the first one that applies to it."""
    found = []
    if serving and serving.in_place.is_unfinished():
        found.append(Refusal(RefusalCause.RESTORE, UNFINISHED_RESTORE))
    if of_server:
        found.append(Refusal(RefusalCause.SERVER, of_server))
    if serving and serving.staging.is_unfinished():
        found.append(Refusal(RefusalCause.REFRESH, UNFINISHED_REFRESH))
    return found


def applies(refusal: Refusal, kind: ClientKind) -> bool:
    """Return whether it keeps this client out.  A restore is a WORKER, which is always admitted."""
    if refusal.cause == RefusalCause.RESTORE:
        return kind in (ClientKind.APPLICATION, ClientKind.BACKUP)
    return kind == ClientKind.APPLICATION
