"""What each service should be, and what it is, in files that the command and the manager share."""
import json
import subprocess
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

STATE = Path('/run/swarm')


@dataclass(frozen=True)
class Health:
    """Times are in seconds."""
    command: list[str]
    interval: float
    timeout: float
    retries: int
    start_period: float
    start_interval: float


@dataclass(frozen=True)
class Template:
    """A change of any of these replaces the tasks."""
    image: str                  # with its id, as a registry pins the digest
    options: list[str]          # of `podman run`
    command: list[str]
    health: Health | None
    stop_grace_period: float


@dataclass(frozen=True)
class Service:
    name: str                   # STACK_ALIAS
    alias: str
    networks: list[str]
    ports: list[list[int]]      # each is the published one, and the task's
    replicas: int
    starts_first: bool
    update_delay: float
    template: Template

    def save(self) -> None:
        _write(STATE / 'services' / self.name, asdict(self))

    def remove(self) -> None:
        (STATE / 'services' / self.name).unlink()

    def report(self, converged: bool) -> None:
        _write(STATE / 'converged' / self.name, asdict(self) if converged else None)

    def has_converged(self) -> bool:
        """Tell whether all replicas run with this template, and no others."""
        path = STATE / 'converged' / self.name
        return path.exists() and json.loads(path.read_text()) == asdict(self)


def load_services() -> dict[str, Service]:
    services = {}
    for path in STATE.glob('services/*'):
        try:
            fields = json.loads(path.read_text())
        except FileNotFoundError:
            continue
        template = fields['template']
        if template['health']:
            template['health'] = Health(**template['health'])
        fields['template'] = Template(**template)
        services[path.name] = Service(**fields)
    return services


def _write(path: Path, value: Any) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = STATE / ('%s-%s.new' % (path.parent.name, path.name))
    unfinished.write_text(json.dumps(value))
    unfinished.replace(path)


def podman(*arguments: str) -> str:
    """Return the output, or raise CalledProcessError."""
    return subprocess.check_output(['podman', *arguments], stdin=subprocess.DEVNULL, text=True)
