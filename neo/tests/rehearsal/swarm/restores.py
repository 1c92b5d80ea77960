"""The site is restored from its bucket, or continues from its last volume."""
import time

from ..mishaps import expect
from ..terminal import time_argument
from .site import MACHINES, PAGE, Site

LAST_NIGHT = 'Go back to last night'
LOSS = 'Restore after losing two or all volumes'
SURVIVOR = 'operations', 'Two of three volumes are lost'
LAST_MINUTE = 65.0      # seconds: the backup's interval, and the time that it takes to upload


def _converse(site: Site, command: str) -> str:
    return site.converse(command, site.lab.manual.quoted(PAGE, LAST_NIGHT, 'docker service scale'))


def _resume(site: Site, heading: str) -> None:
    _converse(site, site.lab.manual.quoted(PAGE, heading, 'docker exec -it NEO neoctl resume'))
    site.wait_for_backup(site.last_tid())


def last_night(site: Site) -> None:
    """The command is typed on a server that does not write the backup."""
    site.swarm.avoid(MACHINES[site.writer()])
    evening = site.pass_a_second()
    command, = site.lab.manual.block(PAGE, LAST_NIGHT)
    # A time includes the whole of its second.
    _converse(site, '%s --at %s' % (command.partition(' --at ')[0], time_argument(evening - 1)))
    site.application.abandon()
    site.application.start_after_restore(evening)
    _resume(site, LAST_NIGHT)


def _lose(site: Site, *services: str) -> float:
    """Return the time of the loss."""
    site.application.expect_commits()
    for service in services:
        site.swarm.cut_power(MACHINES[service])
    lost_at = time.time()
    site.application.abandon()
    return lost_at


def _restore(site: Site, lost_at: float) -> None:
    command, = site.lab.manual.block(PAGE, LOSS, 2)
    _converse(site, command)
    site.application.start_after_restore(lost_at, may_lose=LAST_MINUTE)
    _resume(site, LOSS)


def lose_two_machines(site: Site) -> None:
    lost_at = _lose(site, 'neo2', 'neo3')
    site.follow(LOSS)
    for service in 'neo2', 'neo3':
        site.swarm.join(site.swarm.install(MACHINES[service]), 'manager')
    site.wait_for_servers()
    command, = site.lab.manual.block(*SURVIVOR)
    _converse(site, command)
    site.application.start_after_restore(lost_at)
    _converse(site, site.lab.manual.quoted(*SURVIVOR, 'docker exec -it NEO neoctl resume'))
    site.wait_for_backup(site.last_tid())


def lose_everything(site: Site) -> None:
    """Only the bucket, the registry and the operator's files are left."""
    lost_at = _lose(site, *MACHINES)
    site.form_swarm()
    site.type(*site.lab.manual.block('replace-relstorage', 'Prepare the server', 1))
    site.follow(LOSS, 1)
    site.deploy()
    site.wait_for_log('neo.?', 'applications are refused.*')
    refusal = site.try_application()
    expect('neoctl restore --in-place' in refusal, 'an empty site has opened:\n' + refusal)
    _restore(site, lost_at)
