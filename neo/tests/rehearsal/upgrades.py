"""An installation of the previous release takes each of the two ways in the file UPGRADE."""
import re

from ..advice import advised
from ..releases import PREVIOUS_COMMIT, PREVIOUS_RELEASE
from . import guide
from .debian_12 import Debian12
from .lab import Lab, wait_until
from .machine import Machine
from .manual import for_installation
from .mishaps import expect, neoctl
from .steps import BACKUP, HOSTS, INSTALLATION, RESTART, Site, await_backup, open_site

BEGIN = 'UPGRADE', 'Installations of NEO 2.9'
DAEMONS = 'UPGRADE', 'Keep the daemons of an installation'
SERVERS = 'UPGRADE', 'Turn an installation into neoservers'
FOLLOW_UNDER_SUPERVISOR = *DAEMONS, 0
FOLLOW_UNDER_SYSTEMD = *DAEMONS, 1
INSTALL_BESIDE = *DAEMONS, 2
SWITCH = *DAEMONS, 3
RENEW = *DAEMONS, 4
COPY_KEY = *SERVERS, 1
STOP_UNDER_SUPERVISOR = *SERVERS, 2
STOP_UNDER_SYSTEMD = *SERVERS, 3
START_SERVERS = *SERVERS, 4
HAND_OVER = *SERVERS, 5
DEPLOY = *SERVERS, 6
AGREE = {'--accept-data': '--accept-data -y'}
AS_ROOT = {'--user zope': '--user root', '/opt/zope': '/opt/app'}
SUMMARY = 'neoctl print summary'
DATABASE = 'stat -c %i /var/lib/neo/main/storage.sqlite'
FILES = 'find /etc/neo /etc/supervisor neo-cluster -type f -exec sha256sum {} + 2>&1 | sort'


def into_servers(lab: Lab) -> None:
    """Three machines on Debian 12.  The servers go back to the previous release, until the cluster
    is finalized."""
    debian = Debian12(lab)
    with open_site(lab, debian.plone_layers) as site:
        _install_previous_release(site)
        debian.get_newer_pythons(site)
        site.follow(*BEGIN)
        _expect_refusals(site.zope, 'deploy', 'init --add db4',
                         'install neo-cluster/application.tar')
        databases = [site.on(host, DATABASE) for host in HOSTS]
        site.follow(*SERVERS)
        _expect_refusals(site.zope, 'deploy', 'install neo-cluster/application.tar')

        deploy, install = lab.manual.block(*DEPLOY)
        with site.traffic.outage():
            site.on('zope', 'supervisorctl stop zope', lab.manual.quoted(*SERVERS, 'mv -T /etc'))
            for host in HOSTS:
                lab.follow(lab.machines[host], *STOP_UNDER_SUPERVISOR)
            start_servers(lab, site.zope)
            lab.follow(lab.machines[HOSTS[0]], *HAND_OVER, replace=AGREE)
            site.on('zope', deploy)
            debian.keep_old_zope(site, install)
            site.on('zope', 'supervisorctl start zope')
        site.traffic.verify()
        expect([site.on(host, DATABASE) for host in HOSTS] == databases, 'a database is new')
        release = site.zope.run('neoctl --version').split()[-1]
        _expect_servers(site, release)
        site.expect('db1', SUMMARY, r'replicas +2')
        debian.move_zope(site)

        said = lab.follow(site.zope, 'upgrades', 'Downgrade the server')
        expect(re.search('db1: (OK|WARNING): ', said), 'it has not shown the status')
        _expect_servers(site, PREVIOUS_RELEASE)
        site.follow('upgrades', 'Upgrade the server', 3)
        _expect_servers(site, release)
        site.on('db1', 'neoctl finalize -y')
        said = site.on('zope', '! neoctl deploy --downgrade')
        site.on('zope', neoctl(advised(said, 'to NEO 2.9: run `neoctl deploy`')))
        site.finish()


def one_machine(lab: Lab) -> None:
    """A site on localhost, without Plone, becomes a server."""
    lab.publish(PREVIOUS_COMMIT)
    site = guide.Site(lab)
    machine = site.machine
    site.type(*lab.manual_of(PREVIOUS_COMMIT).block(*guide.START))
    site.connect_application()
    _back_up_with_previous_release(machine)
    site.expect_data()
    lab.publish(lab.commit)
    lab.follow(machine, *BEGIN)
    _expect_refusals(machine, 'deploy', 'install neo-cluster/localhost.tar', 'uninstall --force',
                     'restore --in-place', 'replace-zeo /srv --backup /srv/backup')

    database = site.type(DATABASE)
    lab.follow(machine, *SERVERS, replace={'db1 db2 db3': 'localhost'})
    lab.follow(machine, *STOP_UNDER_SUPERVISOR)
    start_servers(lab, machine)
    lab.follow(machine, *HAND_OVER, replace=AGREE)
    lab.follow(machine, *DEPLOY, replace=AS_ROOT)
    site.expect_data()
    expect(site.type(DATABASE) == database, 'the database is new')
    _expect_continued_backup(lab, machine)
    wait_until(lambda: machine.run(SUMMARY + ' | grep "^release  *3"'))


def as_daemons(lab: Lab) -> None:
    """Three machines keep their daemons, go back once, and renew their certificates.  No request
    fails, except while Zope restarts."""
    with open_site(lab) as site:
        _install_previous_release(site)
        site.follow(*BEGIN)
        backup_machine = lab.machines[HOSTS[-1]]
        lab.substitute('the weekly check is run by hand, instead of by cron')
        backup_machine.run('mkdir -p /etc/cron.d')
        expect(not lab.paste_block(backup_machine, *FOLLOW_UNDER_SUPERVISOR), 'the block fails')
        _expect_continued_backup(lab, backup_machine)

        lab.substitute('each machine gets a copy of the checkout, because it has no git')
        for host in HOSTS:
            site.on('zope', 'scp -qr neo %s:' % host)
            lab.follow(lab.machines[host], *INSTALL_BESIDE)
        release = site.zope.run('neoctl --version').split()[-1]
        _switch_daemons(site, release)
        _switch_daemons(site, PREVIOUS_RELEASE, _going_back(lab))
        _switch_daemons(site, release)
        _renew_certificates(site)
        site.type([lab.manual.quoted(*DAEMONS, '/opt/zope/bin/pip'), RESTART])

        site.on('db1', 'neoctl finalize -y')
        _expect_continued_backup(lab, backup_machine)
        said = site.on(HOSTS[-1], 'runuser -u neo -- sh -c "$(cut -d " " -f 7- /etc/cron.d/neo)"')
        expect('equals cluster main' in said, said)
        site.finish()


def start_servers(lab: Lab, operator: Machine) -> None:
    """The first deploy fails, and says how to hand the backup over."""
    deploy, = lab.manual.block(*START_SERVERS)
    said = lab.type(operator, ['! ' + deploy])
    expect('this site is NOT backed up' in said and 'resume --accept-data' in said, said)


def _going_back(lab: Lab) -> dict[str, str]:
    """Return the change that turns the switch of the daemons into the way back."""
    return {'ln -sfn /opt/neo-releases/3.0 /opt/neo': lab.manual.quoted(*DAEMONS, 'ln -sfn')}


def _switch_daemons(site: Site, release: str, replace: dict[str, str] | None = None) -> None:
    lab = site.lab
    for host in HOSTS:
        site.expect(host, SUMMARY, 'any 1 machine')
        lab.follow(lab.machines[host], *SWITCH, replace=replace)
        site.expect(host, 'grep "release [0-9]" /var/log/neo/master.log | tail -n 1',
                    'release ' + re.escape(release))
        site.traffic.check()
    site.on(HOSTS[-1], lab.manual.quoted(*DAEMONS, 'supervisorctl restart'))
    _expect_continued_backup(lab, lab.machines[HOSTS[-1]])


def _renew_certificates(site: Site) -> None:
    """The later steps show that all holders can still connect."""
    certificate = site.on('db1', 'sha256sum /etc/neo/node.crt')
    site.follow(*RENEW)
    expect(site.on('db1', 'sha256sum /etc/neo/node.crt') != certificate, 'it was not renewed')
    for start in 'monitor', 'client', 'operator':
        holder = site.lab.manual.quoted(*DAEMONS, start + ' ')
        site.on('zope', 'neoctl cert %s --renew --dir neo-cluster/ca' % holder)
    site.on('zope', 'scp neo-cluster/ca/monitor.* db1:/etc/neo',
            'cp neo-cluster/ca/application.* /etc/neo/clients/main',
            'neoctl -f neo-cluster/neoctl.conf print summary')
    site.on('db1', 'neoctl -f /etc/neo/monitor.conf print summary')


def _install_previous_release(site: Site) -> None:
    """Install it by its own manual."""
    lab = site.lab
    manual = lab.manual_of(PREVIOUS_COMMIT)
    lab.publish(PREVIOUS_COMMIT)
    site.create(HOSTS)
    site.type(manual.block(*INSTALLATION))
    site.migrate(manual, manual.block(*INSTALLATION, 1))
    _back_up_with_previous_release(lab.machines[HOSTS[-1]])
    site.expect_ok()
    lab.publish(lab.commit)


def _back_up_with_previous_release(machine: Machine) -> None:
    machine.run('supervisorctl restart neobackup')
    wait_until(lambda: machine.run('neobackup --list %s | grep "from 0x"' % BACKUP))


def _expect_refusals(machine: Machine, *commands: str) -> None:
    before = machine.run(FILES)
    for command in commands:
        status, said = machine.attempt('neoctl ' + command)
        expect(status and DAEMONS[1] in said and SERVERS[1] in said, said)
    # The bundles of a new directory are written again, but with the same content.
    expect(machine.run(FILES) == before, 'a refused command has changed files')


def _expect_servers(site: Site, release: str) -> None:
    for host in HOSTS:
        log = site.on(host, 'grep "release [0-9]" /var/log/supervisor/neoserver.log | tail -n 3')
        expect(log.count(' ' + release) == 3, '%s does not run NEO %s' % (host, release))
    site.traffic.check()
    _expect_continued_backup(site.lab, site.lab.machines[HOSTS[0]])


def _expect_continued_backup(lab: Lab, machine: Machine) -> None:
    """The first branch, which the previous release has begun, has all commits."""
    await_backup(machine)
    check, = lab.manual.block('backups', 'Verify a backup')
    said = lab.type(machine, [for_installation(check), 'ls ' + BACKUP])
    expect('branch 1 equals cluster main' in said and not re.search('earlier-|0002-', said), said)
