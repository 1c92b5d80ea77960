"""The database's container gets a read-only root, and a user whom the image does not know."""
from ..lab import wait_until
from ..mishaps import expect
from ..traffic import Traffic
from . import restores
from .site import BACKUP, Site

OWNER = '1234:1234'
ADVICE = '`(chown -R %s DIRECTORY)` for the directory that is mounted at %%s' % OWNER


def confine(site: Site, traffic: Traffic) -> None:
    """Follow the log's advice for each mount. A restore must work under these conditions too."""
    site.neo['read_only'] = True
    site.neo['user'] = OWNER
    with traffic.outage():
        site.deploy(wait=False)
        chown = site.wait_for_log('neo', ADVICE % '/var/lib/neo')
        site.type(chown.replace('DIRECTORY', site.volume()))
        site.wait_until_converged()
    chown = site.wait_for_log('neo', ADVICE % BACKUP)
    # A backup that fails must not stop the site.
    traffic.check()
    wait_until(lambda: expect(site.status()['status'] != 'OK', 'monitoring overlooks the backup'))
    site.type(chown.replace('DIRECTORY', BACKUP))
    site.expect_ok()
    site.type('docker exec NEO id -u | grep -x 1234',
              'grep "^overlay / overlay ro," /proc/%d/mounts' % site.pid('neo'))
    restores.bad_night(site, traffic)
