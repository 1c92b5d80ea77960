"""Gives services their names, virtual addresses and published ports, while they have a task."""
import subprocess

from .services import Service
from .task import State, Task

SUBNET = '10.86.0.0/24'
VIRTUAL_ADDRESS = '10.87.0.%d'
HOSTS_SIZE = 2048
# As behind Swarm's balancer, a task does not see the address of its peer.
RULES = '''
table ip swarm
delete table ip swarm
table ip swarm {
    chain balance {
        type nat hook prerouting priority -110
        %s
    }
    chain hide {
        type nat hook postrouting priority 90
        ct status dnat masquerade
    }
}
'''


class Routing:

    def __init__(self) -> None:
        self._addresses: dict[str, str] = {}
        self._rules = ''

    def update(self, services: list[Service], tasks: list[Task]) -> None:
        rules = []
        reachable = []
        for service in services:
            self._addresses.setdefault(service.name, VIRTUAL_ADDRESS % (len(self._addresses) + 1))
            running = [task.address for task in tasks
                       if task.service.name == service.name and task.state is State.RUNNING]
            if running:
                reachable.append(service)
                rules += self._balance(service, running)
        self._apply(RULES % '\n'.join(rules))
        for task in tasks:
            self._write_hosts(task, reachable)

    def _balance(self, service: Service, addresses: list[str]) -> list[str]:
        in_turn = 'dnat to numgen inc mod %d map { %s }' % (
            len(addresses), ', '.join('%d : %s' % pair for pair in enumerate(addresses)))
        rules = ['ip daddr %s %s' % (self._addresses[service.name], in_turn)]
        for published, target in service.ports:
            rules.append('iifname eth0 tcp dport %d %s : %d' % (published, in_turn, target))
        return rules

    def _apply(self, rules: str) -> None:
        if rules != self._rules:
            subprocess.run(['nft', '--file', '-'], input=rules, text=True, check=True)
            self._rules = rules

    def _write_hosts(self, task: Task, reachable: list[Service]) -> None:
        lines = ['127.0.0.1 localhost']
        if task.address:
            lines.append('%s %s' % (task.address, task.hostname))
        for service in reachable:
            if set(service.networks) & set(task.service.networks):
                address = self._addresses[service.name]
                lines.append('%s %s %s' % (address, service.alias, service.name))
        text = '\n'.join(lines).ljust(HOSTS_SIZE, '\n')
        # The file is mounted, so it cannot be replaced. At a fixed size, it is never seen empty.
        if task.hosts_file.read_text() != text:
            with open(task.hosts_file, 'r+') as file:
                file.write(text)
