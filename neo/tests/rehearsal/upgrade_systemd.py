"""An installation of the previous release, under systemd and with a bucket, first keeps its
daemons, and then becomes a server."""
import os
import re
import shlex
from functools import partial
from urllib.parse import urlsplit

from ..releases import PREVIOUS_COMMIT, PREVIOUS_RELEASE
from ..servers.seaweedfs import SeaweedFS, isolate_aws
from . import upgrades
from .disaster import fill_in_credentials, forwarded_to
from .guide import APPLICATION
from .lab import Lab, wait_until
from .mishaps import expect
from .steps import BACKUP, INSTALLATION, await_backup
from .systemd_guest import Guest
from .upgrades import DAEMONS, DATABASE, SERVERS

BUCKET, PREFIX = 'backups', 'site/main/'
KEY = ' --encryption-key /etc/neo/backup.key'


class Site:
    """The operator's machine has the application too."""

    def __init__(self, lab: Lab, store: SeaweedFS) -> None:
        self.lab = lab
        self.operator = lab.machine('admin', [lab.with_packages('git python3-venv')])
        self.guest = Guest(lab, 'db1', self.operator)
        self.init = {'db1 db2 db3': 'db1',
                     '/srv/backup': 's3://backups/site --endpoint ' + store.endpoint}
        self._port = urlsplit(store.endpoint).port
        self._s3 = store.client()
        self._s3.create_bucket(Bucket=BUCKET)
        self._edits = 0

    def reach_store(self) -> None:
        """The tunnel ends when the guest shuts down."""
        self.operator.run('ssh -fN -R %s:127.0.0.1:%s db1' % (self._port, self._port))

    def paste(self, page: str, heading: str, number: int,
              replace: dict[str, str] | None = None) -> None:
        script, = self.lab.adapt([self.lab.manual.script(page, heading, number)], replace)
        self.guest.type(script)

    def reboot(self) -> None:
        self.guest.shut_down()
        self.guest.boot()
        self.reach_store()

    def backup(self) -> str:
        """Return the URL of the only backup in the bucket."""
        listed = self._s3.list_objects_v2(Bucket=BUCKET, Prefix=PREFIX)
        names = {entry['Key'].removeprefix(PREFIX).partition('/')[0]
                 for entry in listed.get('Contents', ())}
        backups = [name for name in names if re.match(r'\d+-', name)]
        expect(len(backups) == 1, 'the bucket has the backups %s' % backups)
        return 's3://%s/%s%s' % (BUCKET, PREFIX, backups[0])

    def edit(self) -> None:
        """All earlier edits are there, and another one succeeds."""
        wait_until(partial(self.guest.run, 'neoctl print cluster | grep RUNNING'))
        self.operator.run('rm -rf /var/cache/neo/main/*; /opt/app/bin/python -c %s %d'
                          % (shlex.quote(APPLICATION), self._edits))
        self._edits += 1

    def expect_continued_backup(self, release: str) -> None:
        """The first branch, which the previous release has begun, gets a new edit."""
        self.edit()
        await_backup(self.guest)
        said = self.guest.type('neoctl --version; AWS_CONFIG_FILE=/etc/neo/aws.conf'
                               ' neobackup --check %s -c main' % (self.backup() + KEY))
        expect(' ' + release in said and 'branch 1 equals cluster main' in said, said)


def rehearse(lab: Lab) -> None:
    isolate_aws(os.environ)
    expect(SeaweedFS.program(), 'there is no SeaweedFS: run tools/install-s3-servers')
    with SeaweedFS() as store:
        site = Site(lab, store)
        with forwarded_to(lab, site.operator, store):
            site.reach_store()
            _install_previous_release(site)
            database = site.guest.run(DATABASE)
            lab.follow(site.operator, *upgrades.BEGIN)
            release = site.operator.run('neoctl --version').split()[-1]
            _keep_daemons(site, release)
            _turn_into_server(site, release)
            expect(site.guest.run(DATABASE) == database, 'the database is new')


def _install_previous_release(site: Site) -> None:
    lab, operator = site.lab, site.operator
    lab.publish(PREVIOUS_COMMIT)
    *prepare, deploy = lab.manual_of(PREVIOUS_COMMIT).block(*INSTALLATION)
    lab.type(operator, prepare, site.init)
    fill_in_credentials(operator, 'neo-cluster/backup-aws.conf')
    lab.type(operator, [deploy, 'python3 -m venv --without-pip /opt/app', 'neoctl install'
                        ' neo-cluster/application.tar --user root --python /opt/app/bin/python'])
    site.edit()
    site.guest.type('systemctl start neobackup')
    lab.publish(lab.commit)


def _keep_daemons(site: Site, release: str) -> None:
    lab, guest = site.lab, site.guest
    backup = site.backup()
    expect(backup in guest.type(lab.manual.quoted(*DAEMONS, 'neoctl print holds')), backup)
    site.paste(*upgrades.FOLLOW_UNDER_SYSTEMD, replace={BACKUP: backup + KEY})

    lab.substitute('each machine gets a copy of the checkout, because it has no git')
    lab.type(site.operator, ['git -C neo archive --prefix neo/ HEAD | ssh db1 tar x'])
    site.paste(*upgrades.INSTALL_BESIDE)
    site.paste(*upgrades.SWITCH, replace={
        "supervisorctl %s 'neo:*'" % action: lab.manual.quoted(*DAEMONS, 'systemctl ' + action)
        for action in ('stop', 'start')})
    guest.type(lab.manual.quoted(*DAEMONS, 'systemctl restart'))
    site.edit()
    site.reboot()
    site.expect_continued_backup(release)
    guest.type('systemctl start neobackup-check')
    guest.type('systemctl is-active neobackup-check.timer')


def _turn_into_server(site: Site, release: str) -> None:
    lab, operator, guest = site.lab, site.operator, site.guest
    lab.follow(operator, *SERVERS, replace=site.init)
    lab.follow(operator, *upgrades.COPY_KEY, replace={'db3': 'db1'})
    lab.type(operator, [lab.manual.quoted(*SERVERS, 'mv -T /etc')])
    site.paste(*upgrades.STOP_UNDER_SYSTEMD)
    guest.type('! pgrep -a -u neo')
    guest.type(lab.manual.quoted(*SERVERS, 'ln -sfn'))
    upgrades.start_servers(lab, operator)
    site.paste(*upgrades.HAND_OVER, replace=upgrades.AGREE)
    lab.follow(operator, *upgrades.DEPLOY, replace=upgrades.AS_ROOT)
    site.expect_continued_backup(release)

    lab.follow(operator, 'upgrades', 'Downgrade the server')
    site.expect_continued_backup(PREVIOUS_RELEASE)
    lab.follow(operator, 'upgrades', 'Upgrade the server', 3)
    guest.type('neoctl finalize -y')
    site.reboot()
    site.expect_continued_backup(release)
    guest.wait_for('neoctl print summary --check')
    guest.type("! systemctl list-units --all --plain --no-legend 'neo-*' 'neobackup*' | grep .")
