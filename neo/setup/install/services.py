"""The machine's one service, under systemd or supervisor."""
import os
import shutil

from ...configuration.conf_syntax import UsageError
from ..system import call, last_line, must

NAME = 'neoserver'


class Systemd:
    name = 'systemd'
    path = '/etc/systemd/system/neoserver.service'
    log_command = 'journalctl -u ' + NAME

    def is_running(self) -> bool:
        return not call('systemctl', 'is-active', NAME).returncode

    def start(self) -> None:
        """Start it now and at boot.  The caller finds out whether it runs."""
        must('systemctl', 'daemon-reload')
        must('systemctl', 'enable', NAME)
        call('systemctl', 'start', NAME)

    def stop(self) -> None:
        call('systemctl', 'stop', NAME)         # fails if there is no unit yet

    def remove(self) -> None:
        must('systemctl', 'disable', '--now', NAME)
        os.unlink(self.path)
        must('systemctl', 'daemon-reload')

    def last_message(self) -> str:
        return last_line(call('journalctl', '--quiet', '--lines=1', '--output=cat',
                              '_SYSTEMD_UNIT=%s.service' % NAME).stdout)


class Supervisor:
    name = 'supervisor'
    path = '/etc/supervisor/conf.d/neoserver.conf'
    log_command = 'supervisorctl tail ' + NAME

    def is_running(self) -> bool:
        words = call('supervisorctl', 'status', NAME).stdout.split()
        return 'RUNNING' in words or 'STARTING' in words

    def start(self) -> None:
        """Start it now and at boot.  The caller finds out whether it runs."""
        must('supervisorctl', 'update', NAME)
        call('supervisorctl', 'start', NAME)    # fails if `update` has started it

    def stop(self) -> None:
        call('supervisorctl', 'stop', NAME)     # fails if there is no program yet

    def remove(self) -> None:
        self.stop()
        os.unlink(self.path)
        must('supervisorctl', 'update', NAME)

    def last_message(self) -> str:
        return last_line(call('supervisorctl', 'tail', NAME).stdout)


type Service = Systemd | Supervisor


def own_service() -> Service:
    if os.path.isdir('/run/systemd/system'):    # see sd_booted(3)
        return Systemd()
    if not (shutil.which('supervisorctl') and os.path.isdir(os.path.dirname(Supervisor.path))):
        raise UsageError('systemd is not running, and supervisor is not installed: run `apt install'
                         ' supervisor`')
    if call('supervisorctl', 'pid').returncode:
        raise UsageError('neither systemd nor supervisor is running: run `service supervisor'
                         ' start`')
    return Supervisor()
