"""Swarm replaces the database's task, for one reason after another. The volume stays."""
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..lab import wait_until
from ..mishaps import expect
from ..traffic import Traffic
from .site import HEALTHY, Site

HARMLESS_ABSENCE = 30.0         # seconds for which no request may fail
LONG_ABSENCE = 300.0


@contextmanager
def unnoticed(site: Site, traffic: Traffic) -> Iterator[None]:
    """The block makes Swarm replace the task. No request may fail, and no backend."""
    starts = len(site.events('neo', HEALTHY))
    stops = len(site.events('neo', 'kill', 'die'))
    with site.keeping('backend'):
        yield
        wait_until(lambda: expect(len(site.events('neo', HEALTHY)) > starts, 'neo is not back'))
        traffic.check()
    absence = site.events('neo', HEALTHY)[-1].time - site.events('neo', 'kill', 'die')[stops].time
    site.lab.say('no request has failed, although neo was away for %.1f s' % absence)
    expect(absence <= HARMLESS_ABSENCE, 'neo was away for too long')


def replace(site: Site, traffic: Traffic) -> None:
    """Update the service, kill its task, and keep it away for nearly as long as is promised."""
    with unnoticed(site, traffic):
        old = site.container('neo')
        site.neo['environment']['UPDATED'] = 'yes'
        site.deploy()
        expect(site.node.inspect(old.name)['State']['ExitCode'] == 0, 'neo did not stop cleanly')
    start_time = site.events('neo', HEALTHY)[-1].time - site.events('neo', 'start')[-1].time
    with unnoticed(site, traffic):
        site.type('kill -KILL %d' % site.pid('neo'))
    with unnoticed(site, traffic):
        # The margin is for a start that takes longer than the first.
        start_at = time.monotonic() + HARMLESS_ABSENCE - start_time - 4
        site.scale('neo', 0)
        time.sleep(max(0.0, start_at - time.monotonic()))
        site.scale('neo', 1)


def hang(site: Site, traffic: Traffic) -> None:
    """A storage that hangs makes the task unhealthy, so that Swarm replaces it."""
    starts = len(site.events('neo', HEALTHY))
    with traffic.outage():
        # Its descendants have the same name.
        storage = next(pid for pid, name in site.processes().items() if name == 'neostorage')
        site.type('kill -STOP %d' % storage)
        began = time.time()
        wait_until(lambda: expect(len(site.events('neo', HEALTHY)) > starts, 'neo still hangs'))
        site.lab.say('neo was replaced after %.0f s' % (time.time() - began))
        site.wait_until_converged()


def long_outage(site: Site, traffic: Traffic) -> None:
    """Swarm replaces the backends meanwhile, and nobody helps them afterwards."""
    with traffic.outage():
        site.scale('neo', 0)
        time.sleep(LONG_ABSENCE)
        expect('backend' in site.incomplete_services(),
               'the backends are healthy without a database')
        site.scale('neo', 1)
        began = time.monotonic()
        site.wait_until_converged()
    site.lab.say('both backends were back %.0f s after neo' % (time.monotonic() - began))
