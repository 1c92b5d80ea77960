"""One machine is lost, in one way or another. No commit may fail, and the backup must continue."""
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..mishaps import expect
from .site import MACHINES, WORKER, Site

REPLACE = 'Replace a dead machine or a lost volume'
BACKUP_PAUSE = 90.0     # seconds


@contextmanager
def _backup_continuing(site: Site, service: str) -> Iterator[None]:
    """The block loses this server. Wait until the backup has a later commit."""
    role = 'the writer' if site.writer() == service else 'another server'
    generations = site.generations()
    began = time.monotonic()
    yield
    site.application.expect_commits()
    site.wait_for_backup(site.last_tid())
    seconds = time.monotonic() - began
    site.lab.say('%.0f s after the loss of %s, %s, the backup has a later commit'
                 % (seconds, service, role))
    expect(seconds <= BACKUP_PAUSE, 'the backup has paused for too long')
    expect(site.generations() == generations, 'the backup has begun a new generation')


def cut_power(site: Site) -> None:
    """The writer of the backup is among them, since it only moves when its machine fails."""
    for service, name in MACHINES.items():
        with site.application.undisturbed('the power cut of ' + name):
            with _backup_continuing(site, service):
                site.swarm.cut_power(name)
            site.swarm.boot(name)
            site.expect_redundancy()


def cut_off_the_writer(site: Site) -> None:
    """It runs on, and still reaches the bucket, but no other machine."""
    service = site.writer()
    node = site.swarm.nodes[MACHINES[service]]
    others = ','.join(site.lab.address(name) for name in (*MACHINES.values(), WORKER)
                      if name != node.name)
    rules = 'iptables {0} INPUT -s {1} -j DROP; iptables {0} OUTPUT -d {1} -j DROP'
    site.swarm.avoid(node.name)
    generations = site.generations()
    with site.application.undisturbed('the isolation of ' + node.name):
        with _backup_continuing(site, service):
            site.lab.type(node.machine, [rules.format('-I', others)])
        site.lab.type(node.machine, [rules.format('-D', others)])
        site.swarm.wait_until_back(node.name)
        site.expect_redundancy()
    site.wait_for_backup(site.last_tid())
    expect(site.generations() == generations, 'the old writer has begun a new generation')


def lose_a_volume(site: Site) -> None:
    """Its machine is lost with it, and a new one takes its place."""
    swarm = site.swarm
    name = MACHINES['neo2']
    with site.application.undisturbed('the replacement of ' + name):
        swarm.cut_power(name)
        site.application.expect_commits()
        swarm.wait_until_down(name)
        site.follow(REPLACE)
        swarm.join(swarm.install(name), 'manager')
        site.wait_for_log('neo2', 'storage .new. of cluster')
        site.follow(REPLACE, 1)
        site.expect_redundancy()
    # Half of the remaining copies are now the new ones.
    with site.application.undisturbed('the power cut after the replacement'):
        swarm.cut_power(MACHINES['neo3'])
        site.application.stop()
        site.application.start()
        swarm.boot(MACHINES['neo3'])
