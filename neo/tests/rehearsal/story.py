"""The life of a cluster. Each public function is a part of the rehearsal."""
from .cache import Failure
from .lab import Lab
from .steps import BACKUP, HOSTS, Site, open_site

SUMMARY = 'neoctl print summary'
RESTORE = 'advanced-backups', 'Restore after losing all machines'


def short(lab: Lab) -> None:
    """Install, migrate and back up."""
    with open_site(lab) as site:
        site.install()
        site.traffic.check()


def install(lab: Lab) -> None:
    """Install, migrate, change settings, rotate the secrets, and reboot."""
    with open_site(lab) as site:
        site.install()
        site.expect('db1', SUMMARY, r'may_lose +any 1 storage, any 1 machine')
        site.expect('db1', 'ls /var/lib/neo/main/*.sqlite-large/0000', r'\d{7}')
        site.follow('install', 'Change settings')
        for host in HOSTS:
            lab.machines[host].run('grep -r admin@example.com /etc/neo')
        _rotate_secrets(site)
        _install_by_hand(site)
        for host in HOSTS:
            site.expect_ok([host])
            lab.say('reboot ' + host)
            lab.machines[host].reboot()
            site.expect_ok([host])
        site.traffic.check()
        with site.traffic.outage():
            site.lose(HOSTS)
            for host in HOSTS:
                lab.machines[host].boot()
            site.expect_ok()
        site.finish()


def machines(lab: Lab) -> None:
    """Lose and replace a machine, add one, and remove it."""
    with open_site(lab) as site:
        site.install()
        with site.traffic.outage():
            site.lose(['db1'])
            site.expect('db2', 'neoctl print node', 'DOWN')
            site.expect('db2', SUMMARY, r'state +RUNNING')
        site.traffic.verify()
        site.create(['db1'])
        lab.substitute('rebuild-after is shortened, instead of waiting for 15 minutes')
        site.on('db2', 'neoctl set rebuild-after 30s')
        site.follow('operations', 'Replace a lost machine')
        site.expect_ok()
        site.create(['db4'])
        site.follow('operations', 'Add a machine', 1)
        site.expect('db4', 'neoctl print node storage', r'(?s)(RUNNING.*){4}')
        site.expect_ok([*HOSTS, 'db4'])
        site.follow('operations', 'Remove a machine')
        _expect_uninstalled(site, 'db4')
        if not lab.paste_block(site.zope, 'operations', 'Remove a machine'):
            raise Failure('the removal of a removed machine does not stop')
        site.finish()


def restore(lab: Lab) -> None:
    """Lose all machines, restore the backup on new ones, and uninstall."""
    with open_site(lab) as site:
        site.install()
        with site.traffic.outage():
            site.on('zope', 'supervisorctl stop zope')
            site.expect_backup()
            site.lose(HOSTS)
            site.create(HOSTS)
            site.type(['ssh-keygen -R ' + host for host in HOSTS])
            site.type(lab.manual.block(*RESTORE), {'--in-place': '--in-place -y'})
            site.on('zope', 'supervisorctl start zope')
        site.traffic.verify()
        site.expect_backup()
        site.finish()
    for host in HOSTS:
        site.on(host, lab.manual.quoted(
            'operations', 'Stop a cluster', 'neoctl uninstall --force'))
        _expect_uninstalled(site, host)
    lab.machines['db3'].run('ls %s/*' % BACKUP)


def _rotate_secrets(site: Site) -> None:
    """Take the three steps for all roles at once.  Nothing restarts, and no request fails."""
    def servers() -> list[str]:
        return [site.on(host, 'supervisorctl pid neoserver') for host in HOSTS]

    before = servers()
    old = site.zope.run('cat neo-cluster/secret')
    new = site.zope.run('neoctl init localhost --dir other >/dev/null; cat other/secret')
    for secrets in old + new, new + old, new:
        site.zope.write('neo-cluster/secret', secrets, 0o600)
        site.type(['neoctl deploy', 'neoctl install neo-cluster/application.tar'])
        site.traffic.check()
    if servers() != before:
        raise Failure('a server has restarted for a secret')
    given = site.zope.run('cat /etc/neo/clients/main/secret')
    if not (given.startswith('client: ') and given.count('\n') == 1 and given in new):
        raise Failure("Zope does not have exactly the client's new secret")


def _install_by_hand(site: Site) -> None:
    section = 'install', 'Copy bundles by hand'
    site.on('zope', 'echo NEO_KEEP=40d >>neo-cluster/neo.env', 'neoctl init',
            'scp neo-cluster/db1.tar db1:', 'scp -qr neo db1:')
    site.lab.substitute('db1 gets a copy of the checkout, because it has no git')
    _, install = site.lab.manual.block(*section)
    if 'add --restart' not in site.on('db1', '! ' + install):
        raise Failure('a running server was restarted without --restart')
    site.on('db1', site.lab.manual.quoted(*section, 'neoctl install'),
            'grep NEO_KEEP=40d /etc/neo/neo.env')
    site.traffic.check()


def _expect_uninstalled(site: Site, host: str) -> None:
    site.on(host, '! pgrep -a -u neo', '! command -v neoctl', 'test ! -e /opt/neo',
            'ls /var/lib/neo/main/*.sqlite')
