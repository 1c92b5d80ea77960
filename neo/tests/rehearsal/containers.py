"""Builds NEO's image and its Plone image with Podman, and runs them from stack.yaml."""
from . import plone, plone_image
from .lab import Lab, wait_until
from .mishaps import expect
from .podman import Podman, open_podman
from .traffic import Traffic

EXAMPLE = 'containers', 'Plone'
DIRECTORY = 'deploy/container'
COMPOSE = 'cd %s; podman-compose -f stack.yaml ' % DIRECTORY
SERVER, PLONE = 'container_neo_1', 'container_plone_1'
# Plone's port is published only on the loopback interface, for a reverse proxy.
PROXY = 'socat TCP-LISTEN:{port},bind={address},fork TCP:127.0.0.1:{port} 2>/dev/null &'
RESTART_UNIT = '/usr/lib/systemd/system/podman-restart.service'


def rehearse(lab: Lab) -> None:
    with open_podman(lab) as podman:
        _start(podman)
        with Traffic(lab, podman.machine.name) as traffic:
            for step in _kill, _stop_and_start:
                step(podman, traffic)
                _expect_ok(podman)
                traffic.verify()
        podman.machine.run(COMPOSE + 'down -v')


def _start(podman: Podman) -> None:
    lab, machine = podman.lab, podman.machine
    plone_image.provide(podman)
    service = lab.manual.listing(*EXAMPLE, 'yaml').removeprefix('services:\n')
    machine.write('/run/plone-service', service)
    lab.type(machine, ["sed -i '/^services:/r /run/plone-service' %s/stack.yaml" % DIRECTORY,
                       "(cd %s; sed -n 's/^#   //p' stack.yaml | sh -e)" % DIRECTORY,
                       'install -d -o 1000 /srv/backup/neo',
                       'make image',
                       COMPOSE + 'up -d --build'])
    machine.run(PROXY.format(port=plone.PORT, address=lab.address(machine.name)))
    machine.run('curl --fail --retry 240 --retry-delay 1 --retry-all-errors http://127.0.0.1:%d'
                % plone.PORT)
    lab.substitute('a script creates the Plone site')
    machine.run(COMPOSE + plone_image.CREATE_SITE)
    _expect_ok(podman)


def _expect_ok(podman: Podman) -> None:
    """podman-compose exits with 0 after many failures, so each step needs this check."""
    wait_until(lambda: podman.machine.run('podman exec %s neoctl print summary --check' % SERVER))


def _kill(podman: Podman, traffic: Traffic) -> None:
    for container in SERVER, PLONE:
        with traffic.outage():
            podman.kill(container)


def _stop_and_start(podman: Podman, traffic: Traffic) -> None:
    lab, machine = podman.lab, podman.machine
    with traffic.outage():
        lab.type(machine, [COMPOSE + 'down', COMPOSE + 'up -d'])
        _expect_ok(podman)              # Python itself cannot take a signal while it starts
        lab.substitute('the commands of podman-restart.service stand for a reboot')
        lab.type(machine, [machine.run('sed -n s/^ExecStop=//p ' + RESTART_UNIT).strip()])
        expect(not machine.run('podman ps --quiet'), 'a container is still running')
        podman.expect_clean_exit(SERVER)
        lab.type(machine, [machine.run('sed -n s/^ExecStart=//p ' + RESTART_UNIT).strip()])
