"""The site is upgraded from the previous release, and downgraded, as docs/upgrades.md says."""
import yaml

from ...releases import PREVIOUS_COMMIT, PREVIOUS_RELEASE
from ..lab import wait_until
from ..manual import sides
from ..mishaps import expect
from ..traffic import Traffic
from .replacements import unnoticed
from .site import BACKUP, SERVER, Site

PAGE = 'upgrades'
BUILD = 'Upgrade'
UPGRADE = 'Upgrade the server'
BACKENDS = 'Upgrade the backends'
DOWNGRADE = 'Downgrade the server'


def upgrade(site: Site, traffic: Traffic) -> None:
    branches = _branches(site)
    present = _server_release(site)
    _deploy_previous_release(site, traffic)

    site.type(*site.lab.manual.block(PAGE, BUILD))
    site.type(*site.lab.manual.block(PAGE, UPGRADE))
    _change_image(site, traffic, UPGRADE, present)
    _expect_in_summary(site, site.lab.manual.quoted(PAGE, UPGRADE, PREVIOUS_RELEASE + ' on'))

    _rebuild_backends(site, present)
    with site.replacing_backends(traffic):
        site.deploy()
    _expect_in_summary(site, site.lab.manual.quoted(PAGE, BACKENDS, 'release '))

    new_image = site.neo['image']
    _change_image(site, traffic, DOWNGRADE, PREVIOUS_RELEASE)

    # The later steps expect this release under the old tag.
    site.type('docker tag %s %s' % (new_image, site.neo['image']))
    del site.neo['environment']['REBUILT']
    with unnoticed(site, traffic):
        site.deploy()
    _check_server(site, traffic, present)
    _finalize(site)
    expect(_branches(site) == branches, 'a release has begun a new backup')


def _deploy_previous_release(site: Site, traffic: Traffic) -> None:
    """Build both images while the repository's branch ends at that release."""
    site.lab.substitute('the site has come to the previous release by a downgrade')
    internet = site.swarm.internet
    internet.publish(PREVIOUS_COMMIT)
    site.follow(SERVER)
    _rebuild_backends(site, PREVIOUS_RELEASE)
    internet.publish(site.lab.commit)
    site.neo['environment']['REBUILT'] = 'yes'
    with traffic.outage():
        site.deploy()
    _expect_in_summary(site, 'release ' + PREVIOUS_RELEASE)
    _check_server(site, traffic, PREVIOUS_RELEASE)


def _finalize(site: Site) -> None:
    command, = site.lab.manual.block(PAGE, 'Finalize')
    site.type('docker exec NEO %s -y' % command)
    site.is_finalized = True


def _rebuild_backends(site: Site, release: str) -> None:
    site.type(*site.lab.manual.block(PAGE, BACKENDS, site.backend_upgrade_block))
    site.build()
    site.lab.substitute("a changed variable stands for the new tag of the backend's image")
    site.backend['environment']['BUILT_FOR'] = release


def _change_image(site: Site, traffic: Traffic, heading: str, release: str) -> None:
    """Make the edit of this section, and deploy it."""
    before, after = [yaml.safe_load(side)['services']['neo']['image']
                     for side in sides(site.lab.manual.listing(PAGE, heading, 'diff'))]
    expect(site.neo['image'] == before, 'the stack file does not have the image ' + before)
    site.neo['image'] = after
    with unnoticed(site, traffic):
        site.deploy_server(site.lab.manual.block(PAGE, UPGRADE, site.server_upgrade_block))
    _check_server(site, traffic, release)


def _check_server(site: Site, traffic: Traffic, release: str) -> None:
    """It runs this release, has every edit, and backs up new ones."""
    found = _server_release(site)
    expect(found == release, 'the server runs NEO %s' % found)
    traffic.check()
    traffic.verify()
    site.wait_for_backup(site.last_tid())
    site.expect_ok()


def _server_release(site: Site) -> str:
    return site.ask('docker exec NEO neoctl --version').split()[-1]


def _expect_in_summary(site: Site, text: str) -> None:
    """Leave out the ids of the page's example, since those of the backends differ."""
    text = text.partition(' C1')[0]
    command, = site.lab.manual.block(PAGE, UPGRADE, 4)

    def check() -> None:
        summary = site.ask(command)
        expect('RUNNING' in summary and text in ' '.join(summary.split()), summary)
    wait_until(check)


def _branches(site: Site) -> set[str]:
    """Each full backup and each generation adds to these names."""
    names = site.machine.run('cd %s && find . -name "*.neobackup"' % BACKUP).split()
    return {name.rsplit('-', 2)[0] for name in names}
