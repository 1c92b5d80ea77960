"""The operator hears of the site from outside, also after a boot without the backup's disk."""
import yaml

from ..lab import wait_until
from ..mishaps import expect
from ..traffic import Traffic
from .node import MOUNT_BACKUP, RECORD_EVENTS
from .site import Site

ALERTS = 'alerts'
CHAT = 'monitoring', 'Send alerts to a chat or pager'
STATUS_PAGE = 'monitoring', 'Read the status page'
EXAMPLE_URL = 'https://chat.example.com/neo'


def set_up_alerts(site: Site, traffic: Traffic) -> None:
    """The first URL is wrong."""
    manual = site.lab.manual
    internet = site.swarm.internet
    test = 'docker exec NEO neoctl test-alert'
    expect([test] in manual.blocks(ALERTS, next(iter(manual.sections(ALERTS)))), 'it has changed')
    line, = [line.strip() for line in manual.listing(*CHAT, 'yaml').splitlines()
             if 'NEO_ALERT_COMMAND' in line]

    site.neo['environment'].update(yaml.safe_load(line.replace(EXAMPLE_URL, internet.http_url)))
    site.deploy()
    site.expect_ok()
    site.refused(test)
    wait_until(lambda: expect('alert' in site.status()['why'], 'the status hides the failure'))

    url = internet.start_chat()
    site.neo['environment'].update(yaml.safe_load(line.replace(EXAMPLE_URL, url)))
    site.deploy()
    site.expect_ok()
    site.type(test)
    expect(site.name + '_neo' in internet.chat(), 'the chat has only: ' + internet.chat())


def open_status_page(site: Site, traffic: Traffic) -> None:
    manual = site.lab.manual
    addresses = site.type(*manual.block(*STATUS_PAGE)).split()
    address, = [address for address in addresses if not address.startswith('10.')]
    tunnel, = manual.block(*STATUS_PAGE, 1)
    tunnel = tunnel.replace('ADDRESS', address).replace('HOST', site.machine.name)
    page = site.lab.type(site.lab.machines['internet'], [
        tunnel + ' -f sleep 5 && curl --fail --silent http://127.0.0.1:9998/ | grep -c RUNNING'])
    expect(int(page.split()[-1]), page)


def boot_without_the_disk(site: Site, traffic: Traffic) -> None:
    """Nobody types anything until the alert has arrived. This needs the step `alerts`."""
    internet = site.swarm.internet
    with traffic.outage():
        site.node.cut_power()
        site.node.boot()
        site.machine.run(RECORD_EVENTS)
    with traffic.outage():
        site.wait_until_converged()
    traffic.check()
    wait_until(lambda: expect('not being backed up' in internet.chat(), 'no alert has arrived'))
    site.lab.say('the chat has:\n' + internet.chat())
    expect(not site.ask('ls /srv/backup'), 'a backup has begun on the wrong disk')

    site.type(MOUNT_BACKUP)
    site.restart(site.restart_server)
    site.expect_ok()
    site.wait_for_backup(site.last_tid())
