"""The main process of a neoserver.  It never waits for the backup's disk or for the network, so it
always answers the health check."""
import os
import select
import shlex
import signal
import socket
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from logging import ERROR, INFO, WARNING
from math import inf

from ...cluster.addresses import is_loopback, readable
from ...configuration.conf_syntax import UsageError
from ...disk import exists
from ...local import control
from ...local.keeper import ALL_STOP, how
from ...local.schedule import next_run
from ...protocol.types import ServerOrder, ServerState
from ...variables import value_of
from ..backups.admission import ADMITTED, Admission, with_file
from ..backups.old_backups import OldBackups
from ..settings import Settings
from ..staging.admission import StagingAdmission
from ..volume import STATE, Volume
from .children import BACKUP_STOP, Children, Mains
from .group import Group
from .health_port import HealthPort
from .notices import encoded
from .outage import Outage
from .programs import HUNG, Node, Program
from .requests import Caller, Listener
from .shutdown import SAVING, Shutdown

TICK = .2                       # seconds between two looks at the children
QUIET_TICK = 2.0                # … while only a signal, a report or a request can bring work
STARTING = 5.0                  # seconds after which a slow start counts as healthy
CHECK_AT = 'Sun 05:00'
USAGE_STATUS = 2
STOP_SIGNALS = signal.SIGTERM, signal.SIGINT, signal.SIGQUIT
FAILING = '%s exits again and again, most recently %s: the log says why. %s'
RESTORE = 'If its files are damaged, run `neoctl restore --in-place`, which sets them aside'
REPLACE = 'If its files are damaged, give this server an empty volume: the others have copies'
FULL = '%s cannot run, because the disk of %s is full: free some space there, or enlarge it'
PAUSED = 'the backup is paused while `%s` is running'
NO_STATE = (STATE + ' is missing. If the cluster waits for its master, and that file is lost, run'
            ' `neoctl start --force`')


class Supervisor:

    def __init__(self, settings: Settings, volume: Volume, mains: Mains,
                 log: Callable[[int, str], None]) -> None:
        self._settings = settings
        self._volume = volume
        self._log = log
        self._children = Children(mains, log)
        self._began = self._now
        self._neoctl = 'neoctl'
        # Only in a container does the operator's shell have the server's variables.
        found = control.directory_of(None if control.is_container() else control.CTL_FILE)
        if found != os.path.realpath(settings.directory):
            self._neoctl += ' -f ' + shlex.quote(str(volume.path / control.CONF))
        self._listener = Listener(settings.directory)
        self._health_port = HealthPort(volume.path)
        admission = StagingAdmission if settings.staging_from else Admission
        self._admission = admission(settings, volume, self._now)
        self._group = Group(settings, volume, self._admission)
        self._outage = Outage(self._children.read_backup, self._neoctl)
        self._check_at = next_run(volume.last_check(), CHECK_AT)
        self._shutdown = Shutdown(self._children, bool(settings.peers), self._publish, log)
        self._logged: list[str] = []
        # The commands that are waiting for something, or holding the backup.
        self._pausing: Caller | None = None
        self._is_paused = False
        # What is to be done with the files' directory once they are set aside, or with the error.
        self._setting_aside: Callable[..., None] | None = None
        self._keeps_files = True                # that it sets aside
        self._accepting: Caller | None = None

    def run(self) -> int:
        """Return the exit status."""
        waker = self._listen_to_signals()
        self._greet()
        while True:
            self._advance_clock()
            self._reap()
            for caller, request in self._listener.requests():
                self._handle(caller, request)
            self._health_port.answer(self._why_unhealthy)
            if self._shutdown.status is None or self._shutdown.awaits_first_file(self._is_writing):
                self._keep_running()
            elif self._shutdown.has_left() and self._children.stop_in_order():
                self._log(INFO, 'stopped')
                return self._shutdown.status
            sockets = [waker, *self._listener.sockets, *self._health_port.sockets,
                       *self._children.sockets]
            select.select(sockets, [], [], QUIET_TICK if self._is_quiet() else TICK)
            with suppress(BlockingIOError):
                waker.recv(256)

    @property
    def _now(self) -> float:
        return self._children.now

    def _is_quiet(self) -> bool:
        """Return whether all is well, and no start, stop or wait is about to end."""
        if self._shutdown.is_requested or self._admission.refusal():
            return False
        return self._children.are_settled()

    def _listen_to_signals(self) -> socket.socket:
        """Process 1 gets only the signals that it handles."""
        waker, self._signals = socket.socketpair()
        waker.setblocking(False)
        self._signals.setblocking(False)
        signal.set_wakeup_fd(self._signals.fileno(), warn_on_full_buffer=False)
        for number in STOP_SIGNALS:
            signal.signal(number, lambda *_: self._shutdown.take_signal())
        signal.signal(signal.SIGHUP, lambda *_: self._reload())
        signal.signal(signal.SIGCHLD, lambda *_: None)
        return waker

    def _reload(self) -> None:
        for node in self._children.nodes:
            if node.is_ready:           # earlier, the signal would kill it
                with suppress(ProcessLookupError):
                    node.send_signal(signal.SIGHUP)

    def _greet(self) -> None:
        settings = self._settings
        self._log(INFO, 'serving cluster %s at %s, from %s' % (
            settings.cluster, readable((settings.host, settings.bind[1])), settings.directory))
        self._log(INFO, 'for the status, run: %s print summary' % self._neoctl)
        if self._volume.has_database and not exists(self._volume.path / STATE):
            self._log(WARNING, with_file(NO_STATE, self._neoctl))
        if self._volume.is_growing:
            self._log(INFO, 'NEO_MASTERS has changed: the other servers are added once all answer')
        elif settings.own not in settings.masters:
            self._log(INFO, 'it creates no cluster, because NEO_MASTERS names only other servers')
        if self._group.short_list:
            self._log(WARNING, with_file(self._group.short_list, self._neoctl))
        if control.is_container() and is_loopback(settings.host):
            self._log(WARNING, 'other containers cannot connect: set NEO_ADVERTISE to the name of'
                      ' this service')

    # -- the children -----------------------------------------------------------------------------
    def _advance_clock(self) -> None:
        self._children.tick()
        self._read_reports()
        if self._group.standing.is_left_over:
            self._admission.stand_still(self._now)
        else:
            self._admission.tick(self._now)

    def _read_reports(self) -> None:
        children = self._children
        try:
            message = children.backup.received()
            known = self._shutdown.saved_until if children.backup.pid else None
            self._shutdown.saved_until = message.get('saved_until', known)
            self._admission.report(message)
            if not children.members.is_stopping:           # it has seen the files of before
                self._follow_group(children.members.received())
        except OSError as error:
            self._admission.report({'problem': 'the volume cannot be changed: %s' % error})

    def _follow_group(self, message: control.Message) -> None:
        if message.get('has_left'):
            self._shutdown.is_leaving = False
        self._group.report(message)
        if not message or self._is_busy:
            return
        if self._group.standing.is_retired and self._group.check_movable():
            self._log(WARNING, 'the site was scaled down, and no longer needs this volume')
            # A volume that has missed the scale-down may be a snapshot, which has served since.
            has_missed_it = self._volume.cluster().copies != 1
            self._begin_setting_aside(self._join_site, keeps_files=has_missed_it)
        elif self._admission.awaits_restore:
            if self._group.standing.has_site:
                self._log(INFO, 'this volume now belongs to the site')
                if self._admission.join():
                    self._look_again()
            elif self._group.standing.gives_way and self._group.check_movable():
                self._log(WARNING, 'the other servers have the site, so this one leaves the empty'
                          ' cluster that it has created')
                self._begin_setting_aside(self._join_site)

    def _reap(self) -> None:
        """As process 1, this also reaps orphans."""
        with suppress(ChildProcessError):
            while (found := os.waitpid(-1, os.WNOHANG))[0]:
                pid, status = found
                for program in self._children.all:
                    if program.pid == pid:
                        self._exited(program, os.waitstatus_to_exitcode(status))

    def _exited(self, program: Program, status: int) -> None:
        children = self._children
        was_stopped = program.is_stopping and status != -signal.SIGABRT
        if program is children.backup:
            self._read_reports()
        if program is children.accept:
            self._finish_accepting(program.received())
        if program is children.read_backup:
            self._outage.take_backup(program.received(), self._now)
        is_failure = not was_stopped and status != 0
        program.exited(status, self._now, is_failure)
        if was_stopped or self._shutdown.is_requested:
            return
        if isinstance(program, Node):
            self._node_exited(program, status)
        elif program is children.check and status < 0:
            self._log(WARNING, 'the check of the backup has exited %s: it runs again in an hour'
                      % how(status))
            self._check_at = datetime.now() + timedelta(hours=1)
        elif program is children.check:
            self._volume.note_check()
            self._check_at = next_run(datetime.now(), CHECK_AT)
        elif program is children.keep_history and not status:
            program.due = inf
        elif program is children.backup and status < 0:
            self._admission.report({'problem': 'the backup has exited ' + how(status)})

    def _node_exited(self, node: Node, status: int) -> None:
        if not status:                  # after `neoctl stop`, the others follow
            node.due = self._now + ALL_STOP
            if all(not other.pid and other.status == 0 for other in self._children.nodes):
                self._shutdown.request(0)
        elif node is self._children.admin and status == USAGE_STATUS and not node.was_ready:
            self._shutdown.request(USAGE_STATUS)      # it has no files, so a setting is wrong
        else:
            self._log(WARNING, '%s has exited %s: starting it again in %g s'
                      % (node.name, how(status), round(node.due - self._now, 1)))

    def _keep_running(self) -> None:
        children = self._children
        self._obey(children.admin.received().get('order'))
        if self._setting_aside:
            self._continue_setting_aside(self._setting_aside)
            return
        self._follow_pause()
        if self._group.is_held:
            children.stop_in_order(spared=(children.admin, children.members))
            children.start_if_due(children.admin)
        else:
            self._keep_serving()
        if self._settings.peers and children.admin.is_ready:
            children.start_if_due(children.members)
        self._follow_outage()
        self._publish()

    def _follow_outage(self) -> None:
        children = self._children
        is_down = bool(self._group.standing.why_down)
        children.tell(children.storage, is_down=is_down)
        self._outage.update(is_down, children.storage.received(), self._now)
        if self._settings.backup and self._outage.wants_backup(self._now):
            children.start_if_due(children.read_backup)

    def _keep_serving(self) -> None:
        children = self._children
        children.start_if_due(children.master)
        # The others would warn that they find no master, and pause.
        is_late = self._now - self._began > STARTING
        if children.master.is_ready or children.master.failures or is_late:
            children.start_if_due(children.storage)
            children.start_if_due(children.admin)
        for node in children.nodes:
            # Swarm replaces an unhealthy container before that, but Compose does not.
            if node.hangs_for(self._now) > HUNG and not node.is_stopping:
                self._log(ERROR, '%s hangs: aborting it' % node.name)
                node.stop(self._now + BACKUP_STOP, signal.SIGABRT)
        if self._settings.keep_history and self._admission.may_back_up and not self._pausing:
            children.start_if_due(children.keep_history)
        if self._settings.backup:
            self._keep_backing_up()
        elif why := self._admission.why_exit:
            self._log(ERROR, why)
            self._shutdown.request(USAGE_STATUS)
        elif self._settings.staging_from:
            children.start_if_due(children.backup)

    def _follow_pause(self) -> None:
        children = self._children
        if self._pausing and self._pausing.is_closed:
            self._end_pause()
        if self._pausing and not self._is_paused and children.stop(children.backup, children.check):
            self._is_paused = True
            self._pausing.answer()

    def _keep_backing_up(self) -> None:
        children = self._children
        if self._accepting and self._accepting.is_closed:
            children.stop(children.accept)
        if self._accepting and not children.accept.pid:
            if not children.stop(children.backup, children.check):
                return
            children.start_if_due(children.accept)
        if self._accepting or self._pausing or not self._group.has_joined:
            return
        children.start_if_due(children.backup)
        children.tell(children.backup, may_follow=self._admission.may_back_up)
        may_check = self._is_writing and not children.backup.is_stopping
        if may_check and datetime.now() >= self._check_at:
            children.start_if_due(children.check)

    def _end_pause(self) -> None:
        self._pausing = None
        self._is_paused = False
        self._children.backup.due = 0   # the command may have solved the job's problem

    # -- the status -------------------------------------------------------------------------------
    def _problems(self) -> list[str]:
        if self._group.is_held:
            return [with_file(text, self._neoctl) for text in self._group.standing.problems]
        found = [self._why_failing(node) for node in self._children.nodes
                 if node.is_failing(self._now)]
        found += self._group.standing.problems
        has_own_schedule = not self._settings.backup and value_of('NEO_BACKUP_MAX_AGE')
        if not has_own_schedule:
            found.append(self._admission.problem())
        if self._pausing:
            found.append(PAUSED % self._pausing.command)
        return [with_file(text, self._neoctl) for text in found if text]

    def _why_failing(self, node: Node) -> str:
        if self._volume.is_full:
            return FULL % (node.name, self._settings.directory)
        advice = REPLACE if self._group.standing.is_replaceable else RESTORE
        return FAILING % (node.name, how(node.status or 0), advice)

    def _publish(self) -> None:
        children = self._children
        refusal = with_file(self._admission.refusal(), self._neoctl)
        problems = self._problems()
        group = self._group
        children.tell(children.master, refusal=refusal, retired_hosts=group.retired.hosts,
                      is_alone=self._settings.is_alone and not group.short_list)
        why_down = with_file(group.standing.why_down, self._neoctl)
        if group.set_aside:
            why_down = refusal
        short_list = with_file(group.short_list, self._neoctl)
        why_not_ready = ''
        if self._settings.staging_from:         # a deployment waits until the copy is complete
            why_not_ready = refusal
        children.tell(children.admin, problems=problems, growth=group.growth,
                      old_backups=self._old_backups(),
                      why_down=why_down or short_list, why_not_ready=why_not_ready,
                      state=encoded(self._state()))
        lines = [*dict.fromkeys(filter(None, (*problems, group.growth, why_down)))]
        if refusal and refusal not in lines and not self._admission.is_undecided:
            lines.append(refusal)
        for line in lines:
            if line not in self._logged:
                self._log(WARNING, line)
        self._logged = lines

    def _old_backups(self) -> list[str]:
        backup = self._settings.backup
        if backup is None or self._admission.needs_decision:
            return []
        options = self._neoctl.removeprefix('neoctl')
        return OldBackups(self._volume.path, backup.place).lines(options)

    def _state(self) -> ServerState:
        outage = self._outage
        return self._group.state(self._is_busy)._replace(
            is_writing=self._is_writing, is_stopping=self._shutdown.has_begun,
            last_commit=outage.last_commit, is_behind=outage.is_behind,
            last_saved=outage.last_saved)

    @property
    def _is_writing(self) -> bool:
        admission = self._admission
        if not (self._children.backup.pid and admission.is_writer and admission.may_back_up):
            return False
        # A job reports the end of an earlier problem only after some seconds.
        return self._children.backup.is_stopping or not admission.problem()

    def _why_unhealthy(self) -> str:
        """A container that waits for a person is healthy: Swarm would kill it otherwise."""
        for node in self._children.nodes:
            if node.hangs_for(self._now):
                return '%s hangs' % node.name
        are_ready = all(node.is_ready for node in self._children.nodes)
        if self._now - self._began < STARTING and not are_ready:
            return 'the nodes are starting'
        return ''

    # -- requests ---------------------------------------------------------------------------------
    def _handle(self, caller: Caller, request: str) -> None:
        try:
            if request == control.HEALTH:
                caller.answer(problem=self._why_unhealthy())
            elif request == control.DESCRIBE:
                caller.answer(**self._description())
            elif self._shutdown.is_requested:
                raise UsageError('neoserver is stopping')
            elif request == control.READ_BACKUP and self._settings.backup:
                self._outage.add_caller(caller)
            else:
                self._change(caller, request)
        except (UsageError, OSError) as error:
            caller.answer(error=str(error))

    @property
    def _is_busy(self) -> bool:
        return bool(self._pausing or self._setting_aside or self._accepting)

    def _description(self) -> control.Message:
        backup = self._settings.backup
        origin = self._settings.staging_from
        return {'place': backup and str(backup.place), 'key_file': backup and backup.key_file,
                'keep': backup and backup.keep,
                'staging_from': origin and {'place': str(origin.place),
                                            'key_file': origin.key_file},
                'environment': {name: value for name, value in os.environ.items()
                                if name.startswith('AWS_')},
                'keep_history': self._settings.keep_history, 'neoctl': self._neoctl,
                'is_busy': self._is_busy,
                'is_alone': self._settings.is_alone,
                'own': self._settings.own, 'peers': self._settings.peers,
                'why_emptied': with_file(self._volume.why_emptied(bool(backup)), self._neoctl),
                'is_failing': any(node.is_failing(self._now)
                                  for node in (self._children.master, self._children.storage)),
                'has_lost_backup': self._admission.was_emptied,
                'watch': self._admission.watch,
                'backup_outcome': self._admission.outcome | {'has_joined': self._group.has_joined},
                'needs_decision': self._admission.needs_decision}

    def _change(self, caller: Caller, request: str) -> None:
        is_restoring = self._pausing not in (None, caller) or self._setting_aside
        if self._accepting or is_restoring:
            raise UsageError(control.BUSY)
        if self._settings.backup is None and request == control.ACCEPT and self._settings.peers:
            self._admit()
            caller.answer(result=ADMITTED, is_backed_up=True)
        elif self._settings.backup is None:
            raise UsageError('this server has no backup')
        elif request == control.PAUSE and self._is_paused:
            caller.answer()
        elif request == control.PAUSE:
            self._pausing = caller
        elif request == control.RESUME:
            self._end_pause()
            caller.answer()
        elif request in (control.SET_ASIDE, control.DISCARD):
            self._volume.check_movable()
            self._begin_setting_aside(caller.answer, keeps_files=request == control.SET_ASIDE)
        elif request == control.ADMIT:
            self._admit()
            caller.answer()
        elif request == control.ACCEPT:
            if self._group.is_held:
                raise UsageError('the master and the storage of this server are stopped')
            self._accepting = caller
            self._children.accept.due = 0
        else:
            raise UsageError('neoserver does not know the request %r' % request)

    def _admit(self) -> None:
        if self._admission.needs_decision:
            self._log(INFO, ADMITTED)
        self._admission.admit()
        self._look_again()

    def _look_again(self) -> None:
        """Let the next job look at the backup, at once."""
        children = self._children
        children.stop(children.backup)
        children.backup.due = 0

    def _obey(self, order: int | None) -> None:
        """A restore on any member repeats its order until the state shows it."""
        group = self._group
        if order == ServerOrder.SAVE:
            # It saves the rest, and is started again.  A job that cannot save yet begins with that.
            if self._shutdown.saved_until is None:
                self._children.backup.stop(self._now + SAVING)
        elif order == ServerOrder.BEGIN:
            group.set_aside = ''
        elif order == ServerOrder.SET_ASIDE and not (self._setting_aside or group.set_aside):
            if group.check_movable():
                self._begin_setting_aside(self._hold)

    def _hold(self, directory: str = '', error: str = '') -> None:
        self._group.set_aside = directory
        if error:
            self._group.note_unmovable(error)

    def _join_site(self, directory: str = '', error: str = '') -> None:
        if not error:
            with suppress(OSError):     # then only the advice is wrong, until it has joined
                self._volume.forget_set_aside()

    def _begin_setting_aside(self, then: Callable[..., None], keeps_files: bool = True) -> None:
        self._setting_aside = then
        self._keeps_files = keeps_files

    def _continue_setting_aside(self, then: Callable[..., None]) -> None:
        if not self._children.stop_in_order():
            return
        self._setting_aside = None
        try:
            directory = self._volume.set_aside(self._keeps_files)
        except OSError as error:
            then(error='cannot set the files aside: %s' % error)
            if self._volume.is_being_set_aside:         # half of them must not be served
                self._log(ERROR, 'cannot set the files aside: %s' % error)
                self._shutdown.request(1)
            return
        outcome = 'set aside in ' + directory if directory else 'deleted'
        self._log(WARNING, 'the files of the nodes were ' + outcome)
        self._admission.begin_again()
        self._group.begin_again()
        for node in self._children.nodes:
            node.failures = 0
            node.due = 0
        then(directory=directory)

    def _finish_accepting(self, message: control.Message) -> None:
        assert self._accepting is not None
        caller, self._accepting = self._accepting, None
        if 'result' not in message:
            caller.answer(error=message.get('error', 'that was interrupted: repeat the command'))
            return
        try:
            self._admit()
        except OSError as error:
            caller.answer(error='the volume cannot be changed: %s' % error)
            return
        self._log(INFO, message['result'])
        caller.answer(**message)
