"""The part's steps, in their order. NEO_REHEARSAL_STEPS chooses among those after the growth."""
import os
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ...servers.seaweedfs import SeaweedFS, isolate_aws
from ..docker.swarm import open_swarm
from ..lab import Lab
from ..mishaps import expect
from . import accidents, changes, restores
from .site import BUCKET, Site

STEPS: dict[str, Callable[[Site], None]] = {
    'update': changes.update,
    'all-at-once': changes.update_all_at_once,
    'drain': changes.drain,
    'power': accidents.cut_power,
    'cut-off': accidents.cut_off_the_writer,
    'lost-volume': accidents.lose_a_volume,
    'last-night': restores.last_night,
    'two-machines': restores.lose_two_machines,
    'everything': restores.lose_everything,
    'new-site': changes.new_site,
}


@contextmanager
def open_site(lab: Lab) -> Iterator[Site]:
    isolate_aws(os.environ)
    expect(SeaweedFS.program(), 'there is no SeaweedFS: run tools/install-s3-servers')
    lab.substitute("the servers' bucket is in SeaweedFS")
    lab.substitute("all machines of the Swarm share the operator's directory")
    with (open_swarm(lab) as swarm, SeaweedFS() as store,
          swarm.internet.serving(store.endpoint) as endpoint):
        store.client().create_bucket(Bucket=BUCKET)
        yield Site(swarm, 'site', store, endpoint)


def run_step(site: Site, name: str, step: Callable[[Site], None]) -> None:
    site.lab.say('---- ' + name)
    step(site)
    site.expect_redundancy()
    # A new process has no cache, so it reads every commit from the servers.
    site.application.stop()
    site.application.start()


def rehearse(lab: Lab) -> None:
    names = os.environ.get('NEO_REHEARSAL_STEPS', ' '.join(STEPS)).split()
    steps = {'grow': changes.grow} | {name: STEPS[name] for name in names}
    with open_site(lab) as site:
        changes.install(site)
        site.expect_ok()
        for name, step in steps.items():
            run_step(site, name, step)
