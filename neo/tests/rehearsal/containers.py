"""Builds the images, and runs them with Compose under a Plone site."""
from ... import __version__
from ..releases import PREVIOUS_COMMIT, PREVIOUS_RELEASE
from . import plone, plone_image, terminal
from .compose import CONTAINER, DIRECTORY, NODES, PAGE, Compose
from .lab import Lab, wait_until
from .mishaps import expect
from .podman import open_podman
from .traffic import Traffic

UPGRADE, BACKUP = 'Upgrade the containers', 'Back up the volumes'
MOVE = 'Move from Compose to one container'
# Finds as many commits as its argument says, and adds one.
COMMIT = '''podman-compose exec -T admin python3 - <<END
import ZODB.config
db = ZODB.config.databaseFromString(
    '%%import neo.client\\\\n<zodb>\\\\n<NEOStorageFromEnvironment/>\\\\n</zodb>')
with db.transaction() as connection:
    assert connection.root().setdefault('commits', 0) == %d
    connection.root.commits += 1
db.close()
END'''
# Plone's port is published only on the loopback interface, for a reverse proxy.
PROXY = 'socat TCP-LISTEN:{port},bind={address},fork TCP:127.0.0.1:{port} 2>/dev/null &'
RESTART_UNIT = '/usr/lib/systemd/system/podman-restart.service'


def rehearse(lab: Lab) -> None:
    with open_podman(lab) as podman:
        compose = Compose(podman)
        _try_a_cluster(compose)
        _start_previous_release(compose)
        with Traffic(lab, podman.machine.name) as traffic:
            for step in _upgrade, _kill, _renumber, _stop_and_start, _back_up_and_restore:
                step(compose, traffic)
                compose.expect_ok()
                traffic.verify()
        compose.type('podman-compose down -v')


def _try_a_cluster(compose: Compose) -> None:
    name, secret, start, show = compose.lab.manual.block(PAGE, 'Compose')
    refusal = compose.run('podman-compose down -v 2>&1 || true')
    expect('into the file .env' in refusal, 'a checkout without a project name says ' + refusal)
    compose.type(*compose.lab.adapt([name], {'neo$(date +%s)': 'container'}), secret, start)
    compose.expect_status('"why": "no backup is known"')
    summary = compose.type(show)
    expect('RUNNING' in summary and 'any 1 storage, no machine' in summary, summary)
    for node in NODES:
        compose.podman.expect_confined(CONTAINER % node)
        log = compose.inspect(node)['HostConfig']['LogConfig']
        expect(log['Size'].endswith('MB'), 'the log of %s has no limit: %s' % (node, log))
    compose.run(COMMIT % 0)
    compose.podman.kill(CONTAINER % 'master')
    compose.run(COMMIT % 1)
    compose.type('podman-compose stop')
    for node in NODES:
        compose.podman.expect_clean_exit(CONTAINER % node)
    _move_to_one_container(compose)
    compose.type('podman-compose down -v')


def _move_to_one_container(compose: Compose) -> None:
    compose.type('podman-compose up -d')
    compose.follow_quoted(BACKUP, 'install')
    name = compose.lab.manual.quoted(PAGE, MOVE, 'NEO_CLUSTER')
    compose.type("sed -i '/NEO_ADVERTISE/a\\      %s' stack.yaml" % name)
    compose.follow(MOVE)
    wait_until(lambda: compose.run('podman-compose -f stack.yaml logs neo 2>&1 | grep -e --from'))
    restore, = compose.lab.manual.block(PAGE, MOVE, 1)
    restore = 'cd %s; %s' % (DIRECTORY, restore)
    terminal.converse(compose.lab, compose.machine, restore, stop_applications=lambda: None)
    server = 'podman-compose -f stack.yaml exec -T neo'
    compose.run((COMMIT % 2).replace('podman-compose exec -T admin',
                                     server + ' env NEO_MASTERS=neo'))
    compose.type(server + ' neoctl resume -y')
    wait_until(lambda: compose.run(server + ' neoctl print summary --check'))
    compose.type('podman-compose -f stack.yaml down -v', 'git checkout stack.yaml',
                 'rm -r /srv/backup/neo neo.secret')


def _start_previous_release(compose: Compose) -> None:
    lab = compose.lab
    plone_image.provide(compose.podman)
    compose.run('echo COMPOSE_PROJECT_NAME=container > .env; git reset --hard ' + PREVIOUS_COMMIT)
    compose.follow('Add Plone')
    compose.run("sed -i '1i # The operator has changed this file.' compose.yaml")
    compose.expect_release(PREVIOUS_RELEASE)
    compose.run(PROXY.format(port=plone.PORT, address=lab.address(compose.machine.name)))
    compose.run('curl --fail --retry 240 --retry-delay 1 --retry-all-errors http://127.0.0.1:%d'
                % plone.PORT)
    lab.substitute('a script creates the Plone site')
    compose.run(plone_image.CREATE_SITE)


def _upgrade(compose: Compose, traffic: Traffic) -> None:
    compose.follow_quoted(BACKUP, 'install')
    compose.follow(BACKUP)
    *build, restart, show = compose.lab.manual.block(PAGE, UPGRADE)
    compose.type(*build)
    with traffic.outage():
        compose.type(restart, show)
    compose.expect_release(__version__)
    compose.expect_ok()
    compose.follow_quoted(UPGRADE, 'podman-compose exec')


def _kill(compose: Compose, traffic: Traffic) -> None:
    for node in NODES:
        compose.podman.kill(CONTAINER % node)
        traffic.check()
        compose.expect_ok()
    with traffic.outage():
        compose.podman.kill(CONTAINER % 'plone')


def _renumber(compose: Compose, traffic: Traffic) -> None:
    """Plone keeps running, and must find the nodes at their new addresses."""
    nodes = NODES[:-1]
    before = compose.addresses(nodes)
    plone_pid = compose.inspect('plone')['State']['Pid']
    with traffic.outage():
        compose.type('podman-compose down ' + ' '.join(nodes))
        compose.expect_health('unhealthy')
        compose.type('podman-compose up -d ' + ' '.join(nodes))
    expect(before.isdisjoint(compose.addresses(nodes)), 'a node has kept its address')
    expect(compose.inspect('plone')['State']['Pid'] == plone_pid, 'Plone was restarted')


def _stop_and_start(compose: Compose, traffic: Traffic) -> None:
    before = compose.addresses(NODES)
    with traffic.outage():
        compose.follow_quoted('Compose', 'podman-compose down')
        compose.type('podman-compose up -d')
        expect(compose.addresses(NODES) != before, 'the nodes have kept their addresses')
        compose.lab.substitute('the commands of podman-restart.service stand for a reboot')
        compose.type(compose.run('sed -n s/^ExecStop=//p ' + RESTART_UNIT).strip())
        expect(not compose.run('podman ps --quiet'), 'a container is still running')
        compose.type(compose.run('sed -n s/^ExecStart=//p ' + RESTART_UNIT).strip())


def _back_up_and_restore(compose: Compose, traffic: Traffic) -> None:
    compose.follow(BACKUP)
    traffic.check()
    in_container = compose.lab.manual.block(PAGE, BACKUP)[0].partition('neobackup')[0]
    checked = compose.type(in_container + compose.lab.manual.quoted(PAGE, BACKUP, 'neobackup'))
    expect('equals cluster' in checked, checked)
    with traffic.without_edits(), traffic.outage():
        compose.follow(BACKUP)
        # Plone keeps its volume, with the blobs that it has cached from the lost cluster.
        compose.type('podman-compose down',
                     'podman volume rm ' + ' '.join('container_' + node for node in NODES))
        restored = compose.follow(BACKUP, 1)
        expect('is restored and compared' in restored, restored)
    compose.follow_quoted(BACKUP, 'podman-compose exec')
    compose.type(*compose.lab.adapt(compose.lab.manual.block(PAGE, BACKUP),
                                    {'/backup/1': '/backup/2'}))
