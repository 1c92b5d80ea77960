"""The steps of the part, in their order. NEO_REHEARSAL_STEPS chooses among those after the move."""
import os
from collections.abc import Callable

from ..lab import Lab
from ..traffic import Traffic
from . import confinement, memory, moves, neighbors, replacements, restores
from .node import open_node
from .site import Site

VISITORS = 4        # enough to occupy all threads of both backends while they wait
STEPS: dict[str, Callable[[Site, Traffic], None]] = {
    'memory': memory.measure,
    'replace': replacements.replace,
    'hang': replacements.hang,
    'upgrade': replacements.upgrade,
    'bad-night': restores.bad_night,
    'lost-volume': restores.lost_volume,
    'laptop': neighbors.laptop,
    'staging': neighbors.staging,
    'copied-file': neighbors.copied_file,
    'damage': restores.damage,      # its restore shows that no neighbor has become the default
    'confinement': confinement.confine,
    'long-outage': replacements.long_outage,
    'return': moves.return_to_relstorage,
}


def rehearse(lab: Lab) -> None:
    names = os.environ.get('NEO_REHEARSAL_STEPS', ' '.join(STEPS)).split()
    steps = {'move': moves.move} | {name: STEPS[name] for name in names}
    with open_node(lab) as swarm:
        site = moves.start_on_relstorage(swarm)
        with Traffic(lab, site.machine.name, visitors=VISITORS) as traffic:
            for name, step in steps.items():
                lab.say('---- ' + name)
                step(site, traffic)
                traffic.verify()
                if 'neo' in site.file['services']:
                    site.expect_ok()
                lab.say('requests so far: %s' % dict(traffic.counts))
