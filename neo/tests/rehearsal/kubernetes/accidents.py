"""One node is lost, in one way or another. No commit may fail, and the backup must continue."""
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..mishaps import expect
from .site import PAGE, PODS, Site

REPLACE = 'Replace a dead node or a lost volume'
BACKUP_PAUSE = 90.0     # seconds


@contextmanager
def _backup_continuing(site: Site, pod: str) -> Iterator[None]:
    """The block loses this pod. Afterwards, wait until the backup has a commit that came later."""
    role = 'the writer' if site.writer() == pod else 'not the writer'
    generations = site.generations()
    began = time.monotonic()
    yield
    site.application.expect_commits()
    site.wait_for_backup(next(other for other in PODS if other != pod))
    seconds = time.monotonic() - began
    site.lab.say('%.0f s after the loss of %s (%s), the backup has a later commit'
                 % (seconds, pod, role))
    expect(seconds <= BACKUP_PAUSE, 'the backup has paused for too long')
    expect(site.generations() == generations, 'the backup has begun a new generation')


def cut_power(site: Site) -> None:
    """The writer of the backup is among them, since it changes only when its node fails."""
    for pod in PODS:
        node = site.kubernetes.node_of(pod)
        with site.application.undisturbed('the power cut of ' + pod):
            with _backup_continuing(site, pod):
                node.cut_power()
            node.boot()
            site.expect_ok()


def cut_off_the_writer(site: Site) -> None:
    """It runs on, and still reaches the bucket."""
    pod = site.writer()
    node = site.kubernetes.node_of(pod)
    generations = site.generations()
    with site.application.undisturbed('the isolation of ' + pod):
        with _backup_continuing(site, pod):
            node.cut_off_pods()
        node.reconnect_pods()
        site.expect_ok()
    site.wait_for_backup()
    expect(site.generations() == generations, 'the old writer has begun a new generation')


def lose_a_volume(site: Site) -> None:
    """Its node is lost with it. The new one comes only after the page's commands."""
    node = site.kubernetes.node_of('neo-1')
    with site.application.undisturbed('the replacement of neo-1'):
        node.cut_power()
        site.follow(REPLACE, 0, node.name)
        site.follow(REPLACE, 1)
        node.replace_disk()
        node.boot()
        site.wait_for_servers()
        site.follow(REPLACE, 2)
        site.expect_ok()
    size = site.kubernetes.get('pvc/data-neo-1')['spec']['resources']['requests']['storage']
    expect(size == site.values['volume']['size'], 'the new claim has ' + size)
    site.kubernetes.type(site.lab.manual.quoted(PAGE, REPLACE, 'kubectl exec'))
    # Without another pod, some objects are only on the new volume.
    other = site.kubernetes.node_of('neo-2')
    with site.application.undisturbed('the power cut after the replacement'):
        other.cut_power()
    site.application.stop()
    site.application.start()
    other.boot()
