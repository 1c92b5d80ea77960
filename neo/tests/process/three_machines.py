"""A cluster like that of `neoctl init`, on one machine: for the status page and its screenshot."""
import re
from typing import Any

from ..daemons import Cluster


class ThreeMachines(Cluster):
    """db1 to db3 each have a storage, a master and an admin node, whose ids end with that number.
    The admin nodes get `options`, and the first serves the page at `url`."""

    def __init__(self, *options: str, **settings: Any) -> None:
        super().__init__(storages=3, masters=3, replicas=1, admin=True, start=False, **settings)
        admins: list[Any] = [self.admin, *[
            self.daemon('neoadmin', 'admin%d' % number, '--bind', self.here.port())
            for number in (2, 3)]]
        self.others += admins[1:]
        self.on = {'db%d' % number: daemons for number, daemons
                   in enumerate(zip(self.storages, self.master_daemons, admins), 1)}
        for label, daemons in self.on.items():
            for daemon in daemons:
                daemon.arguments += ['--topology', label]
        for admin in admins:
            admin.arguments += options
        admins[0].arguments += ['--http', '127.0.0.1:0']

    def start_in_order(self) -> None:
        """Until one master has won the first election, each numbers the nodes as they reach it."""
        self.start(self.master_daemons)
        for number, (storage, _, _) in enumerate(self.on.values(), 1):
            storage.start()
            for master in self.master_daemons:
                self.wait_log(master, 'S%d (%s,' % (number, storage.name))
        for number, (_, _, admin) in enumerate(self.on.values(), 1):
            admin.start()
            self.wait_running()         # the first admin node may have joined a loser
            self.wait_log(admin, 'as A%d' % number)
        self.url = re.findall(r'http://[\d.:]+/', self.on['db1'][2].log())[-1]
