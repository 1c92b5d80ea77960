"""The machine that is the only node of the imitated Swarm, with its base images."""
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .. import cache
from ..lab import Lab
from ..podman import PYTHON_VERSION, Podman, base_system, open_podman
from . import plone_images, postgres_image

EVENTS = '/var/log/swarm.log'
DOCKER = '#!/bin/sh\nPYTHONPATH=/opt/imitation exec python3 -m swarm.docker "$@"\n'
MANAGER = 'PYTHONPATH=/opt/imitation python3 -m swarm.manager >>%s 2>&1 &' % EVENTS
SUBSTITUTIONS = (
    'Swarm itself has not run: a daemon of ours imitates its updates, health checks and names',
    "`docker` is a script over Podman, except for `docker stack config`, which reads each file",
    "one bridge stands for Swarm's networks, /etc/hosts for its DNS, and nftables for its balancer",
    'a published port stands for Traefik, and a backend finishes its requests before it is stopped',
)


def install_swarm(podman: Podman) -> None:
    machine = podman.machine
    for text in SUBSTITUTIONS:
        podman.lab.substitute(text)
    shutil.copytree(Path(__file__).with_name('swarm'), machine.path('/opt/imitation/swarm'))
    machine.write('/usr/local/bin/docker', DOCKER, 0o755)
    machine.run('mkdir /run/swarm\n' + MANAGER)


@contextmanager
def open_node(lab: Lab) -> Iterator[Podman]:
    system = base_system()
    layers = [plone_images.downloads(lab, system), lab.with_packages('docker-cli', system)]
    with open_podman(lab, layers) as podman:
        shutil.copytree(cache.wheels(PYTHON_VERSION), podman.machine.path(plone_images.WHEELS),
                        dirs_exist_ok=True)
        postgres_image.provide(podman, system)
        plone_images.provide(podman, system)
        install_swarm(podman)
        try:
            yield podman
        except cache.Failure:
            print(podman.machine.attempt('tail -n 40 ' + EVENTS)[1])
            raise
