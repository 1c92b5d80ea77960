"""The steps of the parts `stack` and `stack-compose`, in their order. NEO_REHEARSAL_STEPS chooses
among those after the move."""
import os
from collections.abc import Callable

from ..lab import Lab
from ..manual import is_for_container
from ..plone import PORT
from ..traffic import Traffic
from . import (backups, confinement, emergencies, investigations, lost_machine, memory, monitoring,
               moves, neighbors, replacements, restores, upgrades)
from .compose_site import ComposeSite
from .node import open_node
from .site import Site

VISITORS = 4        # enough to occupy all threads of both backends while they wait
STEPS: dict[str, Callable[[Site, Traffic], None]] = {
    'upgrade': upgrades.upgrade,    # first: the site has a warning until this finalizes it
    'memory': memory.measure,
    'alerts': monitoring.set_up_alerts,
    'status-page': monitoring.open_status_page,
    'reboot': monitoring.boot_without_the_disk,
    'replace': replacements.replace,
    'hang': replacements.hang,
    'investigate': investigations.investigate,
    'bad-night': restores.bad_night,
    'lost-volume': restores.lost_volume,
    'laptop': neighbors.laptop,
    'staging': neighbors.staging,
    'copied-file': neighbors.copied_file,
    'damage': restores.damage,      # its restore shows that no neighbor has become the default
    'snapshot': restores.old_snapshot,
    'off-site': backups.copy_off_site,
    'verify': backups.verify,
    'site-down': emergencies.look_and_restart,
    'packs': emergencies.pack_and_stop_packs,
    'bad-backup': emergencies.damage_and_lose_the_backup,       # this and the next need `off-site`
    'lost-machine': lost_machine.from_the_copy,
    'bucket': lost_machine.from_a_bucket,
    'confinement': confinement.confine,
    'long-outage': replacements.long_outage,
    'return': moves.return_to_relstorage,
}
# The others are about Swarm's rules, or do not depend on who starts the containers.
COMPOSE_STEPS = ('upgrade alerts status-page reboot investigate bad-night staging off-site'
                 ' site-down lost-machine bucket return')


def under_swarm(lab: Lab) -> None:
    _rehearse(lab, Site, ' '.join(STEPS))


def under_compose(lab: Lab) -> None:
    _rehearse(lab, ComposeSite, COMPOSE_STEPS)


def _rehearse(lab: Lab, kind: type[Site], usual_steps: str) -> None:
    names = os.environ.get('NEO_REHEARSAL_STEPS', usual_steps).split()
    steps = {'move': moves.move} | {name: STEPS[name] for name in names}
    with open_node(lab) as swarm:
        site = kind(swarm, 'site', None, PORT)
        site.is_finalized = 'upgrade' not in names
        moves.start_on_relstorage(site)
        with Traffic(lab, site.machine.name, visitors=VISITORS) as traffic:
            for name, step in steps.items():
                lab.say('---- ' + name)
                step(site, traffic)
                traffic.verify()
                if 'neo' in site.file['services']:
                    site.expect_ok()
                lab.say('requests so far: %s' % dict(traffic.counts))
    if names == usual_steps.split():
        lab.manual.expect_used(lambda script: is_for_container(script)
                               and _is_for_compose(script) != kind.is_swarm)


def _is_for_compose(script: str) -> bool:
    return 'docker compose' in script or '/etc/neo-secrets/STACK ' in script
