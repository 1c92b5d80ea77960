"""Turns a stack file into services, volumes and secrets. Docker's own client reads the file."""
import json
import re
import subprocess
from typing import Any

import yaml

from .services import Health, Service, Template, podman

CLIENT = '/usr/bin/docker'
UNITS = {'h': 3600.0, 'm': 60.0, 's': 1.0, 'ms': 0.001}
# Any other key would be ignored, which could hide a fault.
KNOWN_KEYS = {'image', 'command', 'environment', 'volumes', 'secrets', 'networks', 'ports', 'user',
              'read_only', 'healthcheck', 'stop_grace_period', 'deploy', 'depends_on', 'logging',
              'restart'}


def deploy(path: str, stack: str) -> list[Service]:
    """Create the volumes and secrets that are missing, and return the services."""
    file = yaml.safe_load(subprocess.check_output([CLIENT, 'stack', 'config', '-c', path]))
    for name, volume in file.get('volumes', {}).items():
        options = ['--opt=%s=%s' % option for option in volume.get('driver_opts', {}).items()]
        podman('volume', 'create', '--ignore', *options, _name(file, stack, 'volumes', name))
    existing = podman('secret', 'ls', '--format', '{{.Name}}').split()
    for name, secret in file.get('secrets', {}).items():
        full_name = _name(file, stack, 'secrets', name)
        if full_name in existing:
            continue
        if 'file' not in secret:
            raise SystemExit('secret not found: ' + full_name)
        podman('secret', 'create', full_name, secret['file'])
    return [_service(file, stack, alias) for alias in file['services']]


def _name(file: Any, stack: str, kind: str, name: str) -> str:
    """Return the full name of a network, a volume or a secret."""
    return file.get(kind, {}).get(name, {}).get('name') or '%s_%s' % (stack, name)


def _service(file: Any, stack: str, alias: str) -> Service:
    fields = file['services'][alias]
    if unknown := set(fields) - KNOWN_KEYS:
        raise SystemExit('the imitation of Swarm does not know ' + ', '.join(unknown))
    deployment = fields.get('deploy', {})
    update = deployment.get('update_config', {})
    image, = json.loads(podman('image', 'inspect', fields['image']))
    template = Template(
        image=image['Id'],
        options=_options(file, stack, fields),
        command=fields.get('command', []),
        health=_health(image.get('Healthcheck') or {}, fields.get('healthcheck', {})),
        stop_grace_period=_seconds(fields.get('stop_grace_period', '10s')))
    networks = fields.get('networks', ['default'])
    return Service(
        name='%s_%s' % (stack, alias),
        alias=alias,
        networks=[_name(file, stack, 'networks', name) for name in networks],
        ports=[[port['published'], port['target']] for port in fields.get('ports', [])],
        replicas=deployment.get('replicas', 1),
        starts_first=update.get('order') == 'start-first',
        update_delay=_seconds(update.get('delay', '0s')),
        template=template)


def _options(file: Any, stack: str, fields: Any) -> list[str]:
    options = ['--env=%s=%s' % variable for variable in fields.get('environment', {}).items()]
    for volume in fields.get('volumes', []):
        options.append('--mount=' + _mount(file, stack, volume))
    for secret in fields.get('secrets', []):
        options.append('--secret=%s,target=%s,uid=%s,mode=%o' % (
            _name(file, stack, 'secrets', secret['source']), secret.get('target', secret['source']),
            secret.get('uid', 0), secret.get('mode', 0o444)))
    if 'user' in fields:
        # Unlike Podman, Docker does not add the user to /etc/passwd.
        options += ['--user=' + fields['user'], '--passwd=false']
    if fields.get('read_only'):
        options += ['--read-only', '--read-only-tmpfs=false']
    return options


def _mount(file: Any, stack: str, volume: Any) -> str:
    mount = 'type=%(type)s,target=%(target)s' % volume
    if volume['type'] == 'volume':
        mount += ',source=' + _name(file, stack, 'volumes', volume['source'])
    elif volume['type'] == 'bind':
        mount += ',source=' + volume['source']
    if volume.get('read_only'):
        mount += ',ro=true'
    return mount


def _health(of_image: Any, of_service: Any) -> Health | None:
    def seconds(image_key: str, service_key: str, default: float) -> float:
        if service_key in of_service:
            return _seconds(of_service[service_key])
        return of_image.get(image_key, 0) / 1e9 or default

    kind, *command = of_service.get('test') or of_image.get('Test') or ['NONE']
    if kind == 'NONE' or of_service.get('disable'):
        return None
    if kind == 'CMD-SHELL':
        command = ['/bin/sh', '-c', *command]
    return Health(
        command,
        interval=seconds('Interval', 'interval', 30.0),
        timeout=seconds('Timeout', 'timeout', 30.0),
        retries=of_service.get('retries') or of_image.get('Retries') or 3,
        start_period=seconds('StartPeriod', 'start_period', 0.0),
        start_interval=seconds('StartInterval', 'start_interval', 5.0))


def _seconds(duration: str) -> float:
    parts = re.findall(r'([\d.]+)([a-z]+)', duration)
    return sum(float(number) * UNITS[unit] for number, unit in parts)
