"""The part's steps, in their order. NEO_REHEARSAL_STEPS chooses among them, but the installation
and the growth always run."""
import os
from collections.abc import Callable

from ..lab import Lab
from ..mishaps import expect
from . import accidents, changes, copies, renaming, restores, shrinking, tenant, upkeep
from .cluster import open_kubernetes
from .site import Site

STEPS: dict[str, Callable[[Site], None]] = {
    'install': changes.install,
    'update-one': changes.update,
    'bucket-key': upkeep.rotate_bucket_key,
    'tenant': tenant.install,
    'grow': changes.grow,
    'staging': copies.staging,
    'laptop': copies.laptop,
    'shrink': shrinking.shrink_and_grow,
    'update': changes.update,
    'enlarge': upkeep.enlarge,
    'prometheus': upkeep.monitor,
    'secret': upkeep.rotate_secret,
    'drain': changes.drain,
    'power': accidents.cut_power,
    'cut-off': accidents.cut_off_the_writer,
    'lost-volume': accidents.lose_a_volume,
    'last-night': restores.last_night,
    'two-volumes': restores.lose_two_volumes,
    'everything': restores.lose_everything,
    'namespace': restores.lose_the_namespace,
    'reinstall': changes.reinstall,
    'certificates': upkeep.use_certificates,
    'rename': renaming.rename,
}
ALWAYS = {'install', 'grow'}


def run_step(site: Site, name: str) -> None:
    site.lab.say('---- ' + name)
    STEPS[name](site)
    site.expect_ok()
    # A new process has no cache, so it reads every commit from the pods.
    site.application.stop()
    site.application.start()


def rehearse(lab: Lab) -> None:
    chosen = set(os.environ.get('NEO_REHEARSAL_STEPS', ' '.join(STEPS)).split())
    expect(chosen <= STEPS.keys(), 'the steps of this part are ' + ', '.join(STEPS))
    with open_kubernetes(lab) as kubernetes:
        site = Site(kubernetes)
        for name in STEPS:
            if name in chosen | ALWAYS:
                run_step(site, name)
