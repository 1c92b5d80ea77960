"""Why a running cluster keeps applications out.  Admission and the status both ask here."""
from ..protocol.types import ClientKind, Refusal, RefusalCause
from .serving.parts import Serving

UNFINISHED_RESTORE = ('a restore has not finished. If `neoctl restore --in-place` is no longer'
                      ' running, repeat it')
UNFINISHED_REFRESH = 'the refresh of this staging copy has not finished'
EARLIER_BACKUP = ("applications are refused, because this cluster is new, and the site's data may"
                  ' be in the backup %s on %s. Restore that. To begin an empty site, or to migrate'
                  ' one, run `neoctl resume --accept-data`')


def refusals(serving: Serving | None, of_server: str) -> list[Refusal]:
    """Return all that are in force.  A client is told the first one that applies to it."""
    found = []
    if serving and serving.in_place.is_unfinished():
        found.append(Refusal(RefusalCause.RESTORE, UNFINISHED_RESTORE))
    if of_server:
        found.append(Refusal(RefusalCause.SERVER, of_server))
    if serving and serving.staging.is_unfinished():
        found.append(Refusal(RefusalCause.REFRESH, UNFINISHED_REFRESH))
    if serving and (backup := serving.completeness.awaited_backup()):
        text = EARLIER_BACKUP % (backup.location, backup.host)
        found.append(Refusal(RefusalCause.EARLIER_BACKUP, text))
    return found


def applies(refusal: Refusal, kind: ClientKind) -> bool:
    """Return whether it keeps this client out.  A restore is a WORKER, which is always admitted."""
    if refusal.cause == RefusalCause.RESTORE:
        return kind in (ClientKind.APPLICATION, ClientKind.BACKUP)
    return kind == ClientKind.APPLICATION
