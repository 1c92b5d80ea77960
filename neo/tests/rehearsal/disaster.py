"""All machines are lost, Zope's too.  The bucket is left, and a copy of `neo-cluster`."""
import os
import re
import shutil
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial

from ..forkserver import enter
from ..servers.forwarding import forwarded
from ..servers.s3_server import ADMINISTRATOR, REGION
from ..servers.seaweedfs import SeaweedFS, isolate_aws
from . import plone
from .lab import Lab, wait_until
from .machine import Machine
from .mishaps import expect
from .steps import HOSTS, INSTALLATION, Site, open_site

OFF_SITE = 'backups', 'A bucket for an installation'
RESTORE = 'advanced-backups', 'Restore after losing all machines'
EXAMPLE = 'https://s3.example.com'
CREDENTIALS = 'neo-cluster/aws.conf'
WITH_AWS = 'AWS_CONFIG_FILE=/etc/neo/aws.conf '
AWS = '%sregion = %s\n' % (ADMINISTRATOR.profile(), REGION)


@contextmanager
def forwarded_to(lab: Lab, machine: Machine, store: SeaweedFS) -> Iterator[None]:
    lab.substitute('the store is SeaweedFS, forwarded to the loopback of each machine')
    with ExitStack() as stack:
        with open('/proc/%d/ns/net' % machine.pid) as network:
            stack.enter_context(forwarded(store.endpoint, partial(enter, network.fileno())))
        yield


def fill_in_credentials(machine: Machine, path: str = CREDENTIALS) -> None:
    values = dict(line.split(' = ') for line in AWS.splitlines()[1:])
    machine.write(path, re.sub(
        r'(?m)^(\w+) =$', lambda empty: '%s %s' % (empty[0], values[empty[1]]),
        machine.path(path).read_text()), 0o600)


class Disaster:

    def __init__(self, site: Site, store: SeaweedFS, stack: ExitStack) -> None:
        self._site, self._lab, self._store, self._stack = site, site.lab, store, stack
        self._s3 = store.client()
        self._kept = self._lab.directory / 'kept.tar'
        self._connect(['zope'])

    def _connect(self, hosts: Sequence[str]) -> None:
        for host in hosts:
            self._stack.enter_context(
                forwarded_to(self._lab, self._lab.machines[host], self._store))
        if 'zope' in hosts:
            self._site.zope.write('/srv/zope/aws.conf', AWS)
            self._site.zope.run('echo environment = AWS_CONFIG_FILE=/srv/zope/aws.conf'
                                ' >>/etc/supervisor/conf.d/zope.conf')

    def _objects(self, prefix: str) -> dict[str, str]:
        found = self._s3.list_objects_v2(Bucket='backups', Prefix='site/main/' + prefix)
        return {entry['Key']: entry['ETag'] for entry in found.get('Contents', ())}

    def add_buckets(self) -> None:
        """Give a running site a bucket for its backup, and one for its blobs."""
        site, endpoint = self._site, {EXAMPLE: self._store.endpoint}
        self._connect(HOSTS)
        site.follow(*OFF_SITE, replace=endpoint)
        said = site.on('zope', '! neoctl deploy 2>&1')
        expect('has no value for region' in said, said)
        fill_in_credentials(site.zope)
        site.zope.write(CREDENTIALS, site.zope.path(CREDENTIALS).read_text() + AWS, 0o600)
        for bucket in 'backups', 'media':
            self._s3.create_bucket(Bucket=bucket)
        site.follow(*OFF_SITE, 1)
        site.zope.run('tar cf kept.tar neo-cluster')
        shutil.copy(site.zope.path('kept.tar'), self._kept)
        site.on('zope', '! grep -r -e neobackup -e node: /etc/neo')
        site.on('db1', 'neoctl retire /srv/backup/main --force -y')
        site.on('zope', 'neoctl install neo-cluster/application.tar')
        with site.traffic.outage():
            site.on('zope', 'supervisorctl update')
        set_store, = self._lab.adapt(self._lab.manual.block('blobs-in-s3', 'Set it up')[:1],
                                     endpoint)
        site.on('db1', WITH_AWS + set_store + ' --above 10KB', WITH_AWS + 'neoctl blobs move')
        for _ in range(2):
            site.traffic.check()

    def lose_everything(self) -> None:
        site = self._site
        site.on('zope', 'supervisorctl stop zope')
        site.expect_backup()
        site.lose([*HOSTS, 'zope'])
        site.create(HOSTS)
        site.zope = self._lab.machine('zope', plone.layers(self._lab))
        site.zope.run('supervisorctl stop zope; rm -r /srv/zope/var/{Data.fs*,blobstorage}')
        self._connect([*HOSTS, 'zope'])
        shutil.copy(self._kept, site.zope.path('kept.tar'))
        site.type(['tar xf kept.tar', *self._lab.manual.block(*INSTALLATION)[:2]])

    def recover(self) -> None:
        site = self._site
        backup = self._objects('1-')
        expect(backup, 'the bucket has no backup')
        deploy, restore = self._lab.manual.block(*RESTORE)
        said = site.on('zope', deploy)
        expect('applications are refused' in said and '`neoctl restore --in-place`' in said, said)
        expect(not self._objects('2-'), 'the empty cluster has begun a backup')
        expect('restored and compared' in site.on('zope', restore + ' -y'), 'it was not restored')
        site.on('zope', self._lab.manual.block(*INSTALLATION, 1)[0], 'supervisorctl update')
        wait_until(lambda: expect(self._objects('2-'), 'the backups have not resumed'))
        expect(self._objects('1-') == backup, 'the restored backup was changed')

    def continue_life(self) -> None:
        site = self._site
        site.traffic.verify()
        site.expect('db1', WITH_AWS + 'neoctl blobs check --contents', r'of [1-9]\d* object')
        site.expect_backup()
        site.expect('db3', WITH_AWS + 'neobackup --check s3://backups/site/main -c main'
                    ' --encryption-key /etc/neo/backup.key', 'equals cluster')
        site.on('db1', self._lab.manual.quoted(*RESTORE, 'neoctl resume') + ' -y',
                WITH_AWS + 'neoctl print holds')
        site.expect_ok()


def disaster(lab: Lab) -> None:
    isolate_aws(os.environ)
    expect(SeaweedFS.program(), 'there is no SeaweedFS: run tools/install-s3-servers')
    with SeaweedFS() as store, ExitStack() as stack, open_site(lab) as site:
        scene = Disaster(site, store, stack)
        site.install()
        scene.add_buckets()
        with site.traffic.outage():
            scene.lose_everything()
            scene.recover()
        scene.continue_life()
