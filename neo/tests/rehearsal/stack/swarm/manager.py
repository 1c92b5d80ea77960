"""The daemon that starts, replaces and stops tasks, until each service is as it should be."""
import time

from .routing import SUBNET, Routing
from .services import Service, load_services, podman
from .task import NETWORK, State, Task

RESTART_DELAY = 5.0


class Manager:

    def __init__(self) -> None:
        self._tasks: list[Task] = []
        self._routing = Routing()

    def step(self) -> None:
        services = load_services()
        for task in self._tasks:
            service = services.get(task.service.name)
            if not service or task.slot > service.replicas:
                task.is_dismissed = True
        converged = {name: self._reconcile(service) for name, service in services.items()}
        self._routing.update(list(services.values()), self._living())
        for name, service in services.items():
            service.report(converged[name])

    def _living(self) -> list[Task]:
        return [task for task in self._tasks if task.state is not State.ENDED]

    def _reconcile(self, service: Service) -> bool:
        """Return whether the service has converged."""
        may_update = True
        for slot in range(1, service.replicas + 1):
            settled = self._reconcile_slot(service, slot, may_update)
            if not settled or time.monotonic() < settled.changed_at + service.update_delay:
                may_update = False
        tasks = [task for task in self._living() if task.service.name == service.name]
        return len(tasks) == service.replicas and all(
            task.state is State.RUNNING and task.service.template == service.template
            for task in tasks)

    def _reconcile_slot(self, service: Service, slot: int, may_update: bool) -> Task | None:
        """Return the slot's task, if that is up to date, running and alone."""
        history = [task for task in self._tasks
                   if task.service.name == service.name and task.slot == slot]
        living = [task for task in history if task.state is not State.ENDED]
        current = next((task for task in living if not task.is_dismissed
                        and task.service.template == service.template), None)
        others = [task for task in living if task is not current]
        if current:
            if current.state is not State.RUNNING:
                return None
            _dismiss(others)
            return None if others else current
        if others and not may_update:
            return None
        if others and not service.starts_first:
            _dismiss(others)
        elif not (history and _has_just_failed(history[-1])):
            task = Task(service, slot)
            self._tasks.append(task)
            task.start()
        return None


def _dismiss(tasks: list[Task]) -> None:
    for task in tasks:
        task.is_dismissed = True


def _has_just_failed(task: Task) -> bool:
    if task.state is not State.ENDED or task.is_dismissed:
        return False
    return time.monotonic() < task.changed_at + RESTART_DELAY


def main() -> None:
    podman('network', 'create', '--ignore', '--disable-dns', '--subnet', SUBNET, NETWORK)
    manager = Manager()
    while True:
        manager.step()
        time.sleep(0.2)


if __name__ == '__main__':
    main()
