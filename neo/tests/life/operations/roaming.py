"""An application that lists both sites, and keeps running while they change roles."""
import ZODB

from ....local.process import poll
from ..life import Life, operation
from ..model import EMPTY, Violation
from ..requests import Request
from ..sites import DEADLINE


def _has_standby(life: Life) -> bool:
    return bool(life.other.upstream) and not life.other.orphaned and life.live.head is not EMPTY


@operation(4, when=_has_standby, then='switchover takeover switch trial_switch truncate')
def roam(life: Life) -> None:
    """Serve a request, which must go to the live site whatever has happened since the last one."""
    life.do('catch_up')
    live, other = life.sites
    generations = {(site.name, site.generation) for site in life.sites}
    if life.roaming is None or life.roaming[1] != generations:
        if life.roaming:
            life.roaming[0].close()
        life.roaming = ZODB.DB(other.client(
            other_name=live.name, other_masters=live.cluster.masters)), generations
    db = life.roaming[0]
    if not poll(lambda: db.storage.statistics()['cluster'] == live.name, DEADLINE, .05):
        raise Violation('wrong site', 'the application does not move to %s' % live)
    life.serve(Request.add, db=db)
