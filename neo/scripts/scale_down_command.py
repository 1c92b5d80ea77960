"""`neoctl scale-down`.  It is among the programs, because only they may import `neo/server`."""
import os
from collections.abc import Iterator
from contextlib import closing

from ..commands.base.command import ClusterCommand, Misused, Output, Risk
from ..commands.base.locking import locked
from ..local import control
from ..runtime.ask import NoAnswer

NO_SERVER = ('scale-down runs on the machine or in the container of the neoserver that stays. For'
             ' separate daemons, see "Remove a machine" in docs/operations.md')


class ScaleDown(ClusterCommand):
    name = 'scale-down'
    help = 'go back from several neoservers to this one, while the site runs'
    details = """Run it in the first server of `NEO_MASTERS`. It takes over the backup, makes sure
        that this server has all data, drops the other storages and masters, and empties their
        volumes. Then deploy this server alone. After an interruption, repeat the command.

        Refused while this server is catching up, has a damaged copy, or cannot continue the
        backup. A server that is down is dropped too, and sets its files aside when it returns."""
    destroys = 'the copies on all other servers'
    dry_run_help = 'only check this server, and show what would be given up'

    def prepare(self) -> None:
        from ..server.scaling.procedure import ScalingDown
        directory = control.directory_of(self.general_options.file)
        if directory is None or self.general_options.address:
            raise Misused(NO_SERVER)
        try:
            with closing(control.Control(directory)) as server:
                server.become_its_user()        # the server's variables can name a program to run
                facts = server.ask(control.DESCRIBE)
        except control.ControlError as error:
            raise NoAnswer(error) from error
        conf = os.path.join(directory, control.CONF)
        self.cleanup.enter_context(locked(conf, 'a restore or another scale-down is running'))
        self._scaling = ScalingDown(directory, facts, self.cluster)
        self._site = self._scaling.check()

    def risks(self) -> Iterator[Risk]:
        from ..server.scaling.rules import loss
        yield Risk(lambda description: loss(self._site), 'Scale down?')

    def run(self) -> Output:
        try:
            return self._scaling.run()
        except KeyboardInterrupt:
            raise KeyboardInterrupt('interrupted: keep all servers, and repeat the command to'
                                    ' complete it') from None
