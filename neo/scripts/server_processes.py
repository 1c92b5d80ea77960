"""Which programs the processes of a neoserver run.  What is imported here, all of them share."""
import io
import logging
import os
import socket
import sys
import threading
from argparse import Namespace
from collections.abc import Callable
from contextlib import closing, redirect_stderr, redirect_stdout
from functools import partial
from typing import Any

from ..cli.effects import HARMLESS, declare
from ..configuration.conf_syntax import UsageError, one_line
from ..configuration.options import ADMIN, MASTER, STORAGE, Parser
from ..local import control
from ..local.forked import Channel
from ..own_version import __version__
from ..runtime.daemon.loop import Loop
from ..runtime.network.address_families import has_ipv6
from ..runtime.network.host_addresses import Candidates, lookup, reach_directly
from ..runtime.network.listening import ListenError, listen
from ..runtime.security.protection import ProtectionError
from ..runtime.system.logs import Log, report
from ..server import memory, settings
from ..server.renaming import was_renamed
from ..server.settings import Backup, Settings
from ..server.supervision import notices
from ..server.supervision.children import Mains
from ..server.supervision.group import in_effect
from ..server.supervision.supervisor import Supervisor
from ..server.volume import DATABASE, Volume
from ..storage.engine.interface import is_damage
from . import neoadmin, neomaster, neostorage
from .arguments import keep_private
from .daemon import metrics
from .daemon.lifecycle import run_daemon
from .daemon.old_database_watch import OldDatabaseWatch

Job = Callable[[Channel, Log], int]


def parser() -> Parser:
    result = Parser(prog='neoserver', allow_abbrev=False,
                    description="Run a site's master, storage, admin node and continuous backup.",
                    epilog='Each option is also a variable, such as NEO_KEEP_HISTORY. The nodes'
                    ' take their other variables too, such as NEO_ALERT_EMAIL.')
    for option in settings.OPTIONS:
        option.add_to(result, None)
    result.add_argument('--health', action='store_true', help='check the running server instead:'
                        ' exit with 1 if it is down, or if a node has hung for 45 s')
    result.add_argument('--version', action='version', version='%(prog)s ' + __version__)
    declare(result, HARMLESS)
    return result


def serve(given: Namespace) -> int:
    memory.use_one_arena()
    try:
        found, hints = settings.read(given)
        for hint in hints:
            report('neoserver: ' + hint, logging.WARNING)
        volume = _open_volume(found)
        memory.prepare_to_fork()
        os.dup2(sys.stdout.fileno(), sys.stderr.fileno())
        with closing(Log('neoserver', None, found.is_verbose, found.logs_json)) as log:
            return Supervisor(found, volume, Processes(found, volume).mains(), log).run()
    except (UsageError, *ProtectionError) as error:
        status, reason = 2, str(error)
    except ListenError as error:
        status, reason = 1, '%s. Choose another port with --bind' % error
    except OSError as error:
        status = 1
        reason = '%s: %s' % (error.filename, error.strerror) if error.filename else str(error)
    report('neoserver: ' + one_line(reason), logging.ERROR)
    return status


def _open_volume(found: Settings) -> Volume:
    neostorage.check_volume(os.path.join(found.directory, DATABASE))
    keep_private()
    volume = Volume(found.directory)
    if os.path.exists(found.directory):
        volume.open(found.cluster)      # first: if it is in use, so are the ports
        _check_ports(found)
    else:
        _check_ports(found)
        volume.open(found.cluster)
    volume.finish_moves()
    volume.note_list(has_several=len(found.masters) > 1)
    volume.write_conf(in_effect(found, volume).conf())
    host, port = found.bind
    reach_directly(found.host, control.node_ports(port), host)
    if control.is_container():          # the root may be read-only, and small
        os.environ.setdefault('TMPDIR', found.directory)
    os.chdir(found.directory)
    return volume


def _check_ports(found: Settings) -> None:
    for address in found.addresses:
        for listener in listen(*address)[0]:
            listener.close()


def _check_family(found: Settings) -> None:
    """Some platforms have IPv4 only for outgoing connections.  The lookup may be slow and needs a
    thread, so the supervisor, which forks, leaves this to a child."""
    def warn(candidates: Candidates, reason: str | None) -> None:
        if {family for family, _ in candidates} == {socket.AF_INET6}:
            report('neoserver: the name in NEO_ADVERTISE has only IPv6 addresses, but this server'
                   ' listens only on IPv4: set NEO_BIND to [::]:%d' % port, logging.WARNING)

    host, port = found.bind
    if host == '0.0.0.0' and has_ipv6():
        lookup((found.host, 0), warn)


class LoggedOutput(io.StringIO):
    """Logs each line that a job prints."""

    def __init__(self, log: Log) -> None:
        super().__init__()
        self._log = log
        self._unfinished = ''

    def write(self, text: str) -> int:
        *lines, self._unfinished = (self._unfinished + text).split('\n')
        for line in lines:
            self._log(logging.INFO, line)
        return len(text)


class Processes:
    """The jobs import ZODB, which the nodes do without."""

    def __init__(self, found: Settings, volume: Volume) -> None:
        self._settings = found
        self._volume = volume

    def mains(self) -> Mains:
        backup = self._fill if self._settings.staging_from else self._back_up
        jobs = (backup, self._check, self._keep_history, self._accept, self._members,
                self._read_backup)
        return Mains(self._master, self._storage, self._admin,
                     *[partial(self._run_job, job) for job in jobs])

    def _arguments(self, daemon: str) -> list[str]:
        arguments = in_effect(self._settings, self._volume).arguments(daemon)
        if daemon != ADMIN and was_renamed(self._settings, self._volume):
            arguments.append('--reset-masters')
        return arguments

    def _master(self, channel: Channel) -> int:
        saved_masters = in_effect(self._settings, self._volume).saved_masters

        def attach(options: Namespace, master: Any, loop: Loop) -> None:
            metrics.listen(options, master, loop)
            notices.attach_to_master(master, loop, channel)
            master.links.outlasts_refusals = bool(self._settings.peers or saved_masters)
            _check_family(self._settings)
        return int(run_daemon(MASTER, '', self._arguments(MASTER), neomaster.check,
                              neomaster.make, attach))

    def _storage(self, channel: Channel) -> int:
        def make(options: Namespace, address: tuple[str, int]) -> Any:
            storage = neostorage.make(options, address)
            storage.masters.outlasts_refusals = True
            return storage

        def attach(options: Namespace, storage: Any, loop: Loop) -> None:
            metrics.listen(options, storage, loop)
            notices.attach_to_storage(storage, loop, channel)

        def failed(error: Exception) -> None:
            if is_damage(error):
                self._volume.note_damage()
        return int(run_daemon(STORAGE, '', self._arguments(STORAGE), neostorage.check,
                              make, attach, readers=neostorage.readers, failed=failed))

    def _admin(self, channel: Channel) -> int:
        def attach(options: Namespace, admin: Any, loop: Loop) -> None:
            neoadmin.listen(options, admin, loop)
            OldDatabaseWatch(admin, self._volume.path, logging.getLogger().log)
            notices.attach_to_admin(admin, loop, channel, self._volume.cluster().id)
        return int(run_daemon(ADMIN, '', self._arguments(ADMIN), neoadmin.check,
                              neoadmin.make, attach))

    # -- the jobs ---------------------------------------------------------------------------------
    def _run_job(self, job: Job, channel: Channel) -> int:
        found = self._settings
        with closing(Log('backup', None, found.is_verbose, found.logs_json)) as log:
            if not found.is_verbose:
                for library in 'neo.client', 'botocore':
                    logging.getLogger(library).setLevel(logging.WARNING)
            output = LoggedOutput(log)
            with redirect_stdout(output), redirect_stderr(output):
                return job(channel, log)

    @property
    def _backup(self) -> Backup:
        assert self._settings.backup is not None
        return self._settings.backup

    def _back_up(self, channel: Channel, log: Log) -> int:
        from ..server.backups.backup_job import BackupJob
        return BackupJob(self._backup, self._volume, channel, log).run()

    def _fill(self, channel: Channel, log: Log) -> int:
        from ..server.staging.job import StagingJob
        assert self._settings.staging_from is not None
        log.name = 'staging'
        return StagingJob(self._settings.staging_from, self._volume, channel, log).run()

    def _check(self, channel: Channel, log: Log) -> int:
        from ..history.errors import reason
        from ..server.backups.backup_place import FAILURES
        from ..server.backups.own_requests import logging_console
        from ..server.backups.weekly_check import check
        log.name = 'backup check'
        try:
            return check(self._backup, self._settings.directory, logging_console(log))
        except FAILURES as error:
            log(logging.ERROR, reason(error))
            return 1

    def _keep_history(self, channel: Channel, log: Log) -> int:
        from ..restoring.recovery import NO_CLUSTER
        from ..server.own_cluster import OwnCluster
        assert self._settings.keep_history is not None
        log.name = 'neoserver'
        try:
            cluster = OwnCluster(self._settings.directory)
            if changed := cluster.set_keep_history(self._settings.keep_history):
                log(logging.INFO, changed)
        except NO_CLUSTER as error:
            log(logging.WARNING, 'cannot set keep-history yet: %s' % error)
            return 1
        return 0

    def _accept(self, channel: Channel, log: Log) -> int:
        from ..server.backups.acceptance import accept
        outcome = accept(self._backup, self._settings.directory)
        channel.send(result=outcome.text, is_backed_up=outcome.is_backed_up)
        return 0

    def _members(self, channel: Channel, log: Log) -> int:
        from ..commands.base.connection import connection_by_file
        from ..server.members.leaving import Leaving
        from ..server.members.members import Members
        from ..server.members.members_job import MembersJob
        found = self._settings
        log.name = 'neoserver'
        members = Members(found.directory, found.own, found.peers)
        admin = connection_by_file(os.path.join(found.directory, control.CONF))
        threading.Thread(target=Leaving(members, channel, log).run, daemon=True).start()
        MembersJob(members, admin, self._volume.set_aside_command, channel, log).run()

    def _read_backup(self, channel: Channel, log: Log) -> int:
        from ..history.errors import reason
        from ..server.backups.backup_job import last_saved
        from ..server.backups.backup_place import FAILURES
        try:
            channel.send(last_saved=last_saved(self._backup, self._settings.directory))
        except FAILURES as error:
            channel.send(error=reason(error))
        return 0
