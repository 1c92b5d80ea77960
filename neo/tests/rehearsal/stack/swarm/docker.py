"""The command `docker`. It has a few of Swarm's subcommands, and gives the others to Podman."""
import argparse
import os
import subprocess
import sys
import tempfile
import time
from dataclasses import replace

from . import stack_file
from .services import Service, load_services, podman

REPOSITORY = '/mnt/repository'
# Builds cannot download anything, so they get the repository and the wheels from the machine.
BUILD = ['build', '--format', 'docker', '--volume', '%s:%s:ro' % (REPOSITORY, REPOSITORY),
         '--volume', '/opt/wheels:/opt/wheels:ro']


def deploy_stack(options: argparse.Namespace) -> None:
    existing = load_services()
    services = stack_file.deploy(options.compose_file, options.stack)
    if options.prune:
        for service in _services_of(options.stack):
            if service.name not in [new.name for new in services]:
                print('Removing service ' + service.name)
                service.remove()
    for service in services:
        print('%s service %s' % ('Updating' if service.name in existing else 'Creating',
                                 service.name))
        service.save()
    if options.detach == 'false':
        _wait_for(services)


def remove_stack(options: argparse.Namespace) -> None:
    for service in _services_of(options.stack):
        service.remove()


def scale_services(options: argparse.Namespace) -> None:
    services = []
    for setting in options.settings:
        name, replicas = setting.split('=')
        services.append(replace(load_services()[name], replicas=int(replicas)))
    for service in services:
        service.save()
    if not options.detach:
        _wait_for(services)


def list_services(options: argparse.Namespace) -> None:
    for name, service in sorted(load_services().items()):
        print(name, 'converged' if service.has_converged() else 'changing')


def show_logs(options: argparse.Namespace) -> None:
    label = 'label=com.docker.swarm.service.name=' + options.service
    containers = podman('ps', '--all', '--quiet', '--filter', label).split()
    os.execvp('podman', ['podman', 'logs', *containers])


def build(arguments: list[str]) -> int:
    *options, context = arguments
    if context != 'file://' + REPOSITORY:
        return subprocess.call(['podman', *BUILD, *arguments])
    # Docker clones a git URL, and looks for the Dockerfile in the clone.
    with tempfile.TemporaryDirectory() as clone:
        subprocess.check_call(['git', 'clone', '--quiet', '--depth=1', context, clone])
        return subprocess.call(['podman', *BUILD, *options, '.'], cwd=clone)


def _services_of(stack: str) -> list[Service]:
    return [service for service in load_services().values()
            if service.name == '%s_%s' % (stack, service.alias)]


def _wait_for(services: list[Service]) -> None:
    for service in services:
        while not service.has_converged():
            time.sleep(0.2)


def parser() -> argparse.ArgumentParser:
    docker = argparse.ArgumentParser(prog='docker')
    groups = docker.add_subparsers(required=True)
    stack = groups.add_parser('stack').add_subparsers(required=True)
    service = groups.add_parser('service').add_subparsers(required=True)

    command = stack.add_parser('deploy')
    command.add_argument('-c', '--compose-file', required=True)
    command.add_argument('--detach', choices=['true', 'false'])
    command.add_argument('--prune', action='store_true')
    command.add_argument('stack')
    command.set_defaults(run=deploy_stack)

    command = stack.add_parser('rm')
    command.add_argument('stack')
    command.set_defaults(run=remove_stack)

    command = service.add_parser('scale')
    command.add_argument('-d', '--detach', action='store_true')
    command.add_argument('settings', nargs='+')
    command.set_defaults(run=scale_services)

    command = service.add_parser('ls')
    command.set_defaults(run=list_services)

    command = service.add_parser('logs')
    command.add_argument('service')
    command.set_defaults(run=show_logs)
    return docker


def main(arguments: list[str]) -> None:
    if arguments[:2] == ['stack', 'config']:
        os.execv(stack_file.CLIENT, ['docker', *arguments])
    elif arguments[0] in ('stack', 'service'):
        options = parser().parse_args(arguments)
        options.run(options)
    elif arguments[0] == 'build':
        sys.exit(build(arguments[1:]))
    else:
        os.execvp('podman', ['podman', *arguments])


if __name__ == '__main__':
    main(sys.argv[1:])
