"""The worst day: a bare machine follows docs/lost-machine.md."""
import copy
import os
import time

import yaml

from ...servers.s3_server import ADMINISTRATOR
from ...servers.seaweedfs import SeaweedFS, isolate_aws
from ..lab import wait_until
from ..mishaps import expect
from ..terminal import time_argument
from ..traffic import Traffic
from . import backups, restores
from .node import MOUNT_BACKUP, RECORD_EVENTS
from .site import Site

PAGE = 'lost-machine'
IMAGE = PAGE, '1. Set up the machine'
SECRETS = PAGE, '2. Make new secrets'
FETCH = PAGE, '3. Fetch the backup'
DEPLOY = PAGE, '4. Start the server'
RESTORE = PAGE, '5. Restore'
RESUME = PAGE, '7. Finish'
SWARM, COMPOSE = range(2)                       # blocks of SECRETS and of DEPLOY
COPY, CHOWN, KEY_FILES, KEY_SECRETS = range(4)  # blocks of FETCH
BUCKET = backups.PAGE, 'Back up into a bucket'
LAST_MINUTE = 65.0      # seconds: the backup's interval, and the time that it takes to upload
SAVE_IMAGES = '''[ -e images.tar ] || docker save -o images.tar \
$(docker images --format {{.Repository}}:{{.Tag}} | grep -v -e ^neo: -e '<none>')'''


def from_the_copy(site: Site, traffic: Traffic) -> None:
    """The editor works during the last copy, and after it."""
    _keep_images(site)
    copied_at = time.time()
    backups.run_script(site)
    traffic.check()
    with traffic.outage():
        _replace_machine(site)
        backups.let_log_in(site)
        expect(site.name in site.run(PAGE, 'The machine is lost'), 'the vault has no copy')
        site.run(*FETCH, COPY)
        site.run(*FETCH, CHOWN)
        _restore(site, traffic, copied_at - restores.LAST_SECONDS)
    backups.install_script(site)


def from_a_bucket(site: Site, traffic: Traffic) -> None:
    """The site changes to a bucket, loses its machine, and returns to a directory."""
    isolate_aws(os.environ)
    expect(SeaweedFS.program(), 'there is no SeaweedFS: run tools/install-s3-servers')
    site.lab.substitute("the container's bucket is in SeaweedFS")
    _keep_images(site)
    with_directory = copy.deepcopy(site.file)
    with SeaweedFS() as store, site.swarm.internet.serving(store.endpoint) as endpoint:
        store.client().create_bucket(Bucket='backups')
        _change_to_bucket(site, endpoint)
        traffic.check()
        site.type('cp /etc/neo-secrets/STACK_backup-* .')
        with traffic.outage():
            lost_at = time.time()
            _replace_machine(site)
            site.run(*FETCH, KEY_FILES)
            if site.is_swarm:
                site.run(*FETCH, KEY_SECRETS)
            _restore(site, traffic, lost_at - LAST_MINUTE)
        for command in site.lab.manual.block(*backups.VERIFY):
            site.type(command.replace('/srv/backup/STACK', site.neo['environment']['NEO_BACKUP']))
        site.file = with_directory
        site.deploy()
        site.expect_ok()
        site.wait_for_backup(site.last_tid())


def _change_to_bucket(site: Site, endpoint: str) -> None:
    manual = site.lab.manual
    site.run(*BUCKET)
    credentials = manual.listing(*BUCKET, 'ini').replace('ENDPOINT', endpoint)
    credentials = credentials.replace('ACCESS_KEY', ADMINISTRATOR.access_key)
    credentials = credentials.replace('SECRET_KEY', ADMINISTRATOR.secret_key)
    site.machine.write(site.fill_in(manual.quoted(*BUCKET, '/etc/neo-secrets/')), credentials)

    listing = manual.listing(*BUCKET, 'yaml').replace('BUCKET', 'backups')
    lines = yaml.safe_load(site.fill_in(listing))
    if site.is_swarm:
        site.run(*BUCKET, 1)
    else:
        for name in lines['secrets']:
            lines['secrets'] |= yaml.safe_load(site.fill_in(manual.quoted(*BUCKET, name + ':')))
    site.file['secrets'] |= lines['secrets']
    site.neo['secrets'] = lines['services']['neo']['secrets']
    site.neo['environment'] |= lines['services']['neo']['environment']
    site.neo['environment']['AWS_EC2_METADATA_DISABLED'] = 'true'
    site.deploy()
    site.expect_ok()
    # So that the last minute begins after the first backup.
    for _ in range(2):
        site.wait_for_backup(site.last_tid())


def _keep_images(site: Site) -> None:
    site.lab.substitute("on a new machine, an archive of images stands for the project's registry")
    site.type(SAVE_IMAGES)


def _replace_machine(site: Site) -> None:
    """Take the page's steps 1 and 2.  Only the project's directory is kept."""
    site.node.cut_power()
    site.node = site.swarm.install(site.node.name)
    site.machine = site.node.machine
    site.machine.run(MOUNT_BACKUP + RECORD_EVENTS)
    site.type('docker load --quiet -i images.tar')
    site.type(*[command.replace('-t neo ', '--quiet -t %s ' % site.neo['image'])
                for command in site.lab.manual.block(*IMAGE)])
    site.run(*SECRETS, SWARM if site.is_swarm else COMPOSE)


def _restore(site: Site, traffic: Traffic, safe_until: float) -> None:
    """Take steps 4 to 7.  Nobody restarts the backends."""
    manual = site.lab.manual
    with restores.losing_since(site, traffic, safe_until):
        site.run(*DEPLOY, SWARM if site.is_swarm else COMPOSE)
        wait_until(lambda: site.ask(
            'docker inspect --format {{.State.Health.Status}} NEO | grep -x healthy'))
        site.wait_for_log('backend', 'applications are refused, because this volume is new')
        dialog = site.converse(*manual.block(*RESTORE))
        expect('is restored and compared' in dialog, dialog)
        site.wait_until_converged()
    resume, check = manual.block(*RESUME)
    site.converse(resume)
    wait_until(lambda: site.type(check))
    site.wait_for_backup(site.last_tid())
    earlier = site.type('docker exec NEO neoctl restore --in-place -n --at %s'
                        % time_argument(safe_until))
    expect('would restore' in earlier, earlier)
