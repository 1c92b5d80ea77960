"""The site is restored from its bucket, or continues from its last volume."""
import time

from ..mishaps import expect
from ..terminal import time_argument
from .accidents import REPLACE
from .site import INSTALL, PAGE, PODS, Site

LAST_NIGHT = 'Go back to last night'
LOSS = 'Restore after losing the volumes'
SURVIVOR = 'emergencies', 'Two of three volumes are lost'
IN_DOCKER, IN_POD = 'docker exec -it NEO', 'kubectl exec -it neo-0 --'
LAST_MINUTE = 65.0      # seconds: the backup's interval, and the time that it takes to upload


def last_night(site: Site) -> None:
    evening = site.pass_a_second()
    site.application.stop()
    command = site.command(LAST_NIGHT, 'kubectl').partition(' --at ')[0]
    # A time includes the whole of its second.
    site.converse('%s --at %s' % (command, time_argument(evening - 1)))
    site.application.start_after_restore(evening)
    site.converse(site.command(LAST_NIGHT, 'kubectl', 1))
    site.wait_for_backup()


def _lose(site: Site, *pods: str) -> float:
    """Cut the power of their nodes, and return the time of that."""
    nodes = [site.kubernetes.node_of(pod) for pod in pods]
    site.application.expect_commits()
    for node in nodes:
        node.cut_power()
    lost_at = time.time()
    site.application.abandon()
    return lost_at


def _restore(site: Site, lost_at: float) -> None:
    site.converse(site.command(LOSS, 'kubectl'))
    site.application.start_after_restore(lost_at, may_lose=LAST_MINUTE)
    site.converse(site.lab.manual.quoted(PAGE, LOSS, 'kubectl exec'))
    site.wait_for_backup()


def lose_two_volumes(site: Site) -> None:
    pods = PODS[1:]
    nodes = [site.kubernetes.node_of(pod) for pod in pods]
    lost_at = _lose(site, *pods)
    for node in nodes:
        site.follow(REPLACE, 0, node.name)
    for pod in pods:
        site.kubernetes.type(site.command(REPLACE, 'kubectl', 1).replace('neo-1', pod))
    for node in nodes:
        node.replace_disk()
        node.boot()
    site.wait_for_servers()
    force, = site.lab.manual.block(*SURVIVOR)
    site.converse(force.replace(IN_DOCKER, IN_POD))
    site.application.start_after_restore(lost_at)
    resume = site.lab.manual.quoted(*SURVIVOR, IN_DOCKER + ' neoctl resume')
    site.converse(resume.replace(IN_DOCKER, IN_POD))
    site.wait_for_backup()


def lose_everything(site: Site) -> None:
    """Only the bucket, the registry and the operator's files are left."""
    lost_at = _lose(site, *PODS)
    site.kubernetes.replace()
    printed = site.follow(INSTALL, 1)
    expect('neoctl restore --in-place' in printed, 'the summary does not name the restore')
    refusal = site.kubernetes.try_application(site.values['image'])
    expect('neoctl restore --in-place' in refusal, 'an empty site has opened:\n' + refusal)
    _restore(site, lost_at)
