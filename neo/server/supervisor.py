"""The main process of a neoserver.  It never waits for the backup's disk or for the network, so it
always answers the health check."""
import os
import select
import shlex
import signal
import socket
import time
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime, timedelta
from logging import ERROR, INFO, WARNING
from math import inf
from typing import NamedTuple

from ..cluster.addresses import is_loopback, readable
from ..configuration.conf_syntax import UsageError
from ..disk import exists
from ..local import control
from ..local.forked import Main
from ..local.keeper import ALL_STOP, how
from ..local.schedule import next_run
from ..protocol.types import ServerOrder, ServerState
from ..variables import value_of
from .admission import ADMITTED, Admission, with_file
from .group import Group
from .notices import encoded
from .outage import Outage
from .programs import HUNG, Node, Program
from .requests import Caller, Listener
from .settings import Settings
from .volume import STATE, Volume

TICK = .2                       # seconds between two looks at the children
QUIET_TICK = 2.0                # … while only a signal, a report or a request can bring work
STARTING = 5.0                  # seconds after which a slow start counts as healthy
FROZEN = 5.0                    # a longer tick means that the container was paused
# Seconds for a clean stop.  Docker kills a container after 10 s by default.
BACKUP_STOP, NODE_STOP = 5.0, 60.0
# Seconds for the backup's last file if several members stop, and for which a member waits for that.
# The chart and the stack files allow a stop 60 s.
SAVING, LEAVING = 20.0, 25.0
CHECK_AT = 'Sun 05:00'
USAGE_STATUS = 2
STOP_SIGNALS = signal.SIGTERM, signal.SIGINT, signal.SIGQUIT
FAILING = '%s exits again and again, most recently %s: the log says why. %s'
RESTORE = 'If its files are damaged, run `neoctl restore --in-place`, which sets them aside'
REPLACE = 'If its files are damaged, give this server an empty volume: the others have copies'
FULL = '%s cannot run, because the disk of %s is full: free some space there, or enlarge it'
NOT_SAVED = 'stopping, although the backup may lack the last commits: its writer takes too long'
PAUSED = 'the backup is paused while `%s` is running'
NO_STATE = (STATE + ' is missing. If the cluster waits for its master, and that file is lost, run'
            ' `neoctl start --force`')


class Mains(NamedTuple):
    """What the children run."""
    master: Main
    storage: Main
    admin: Main
    backup: Main                # continuous
    check: Main                 # of the backup
    keep_history: Main          # sets that policy
    accept: Main                # takes the backup over, and reports a `result`
    members: Main               # watches the other members
    read_backup: Main           # reports `last_saved`, or an `error`


class Supervisor:

    def __init__(self, settings: Settings, volume: Volume, mains: Mains,
                 log: Callable[[int, str], None]) -> None:
        self._settings = settings
        self._volume = volume
        self._log = log
        self._now = self._began = time.monotonic()
        self._neoctl = 'neoctl'
        is_default = control.directory_of(None) == os.path.realpath(settings.directory)
        if not (is_default and control.is_container()):
            self._neoctl += ' -f ' + shlex.quote(str(volume.path / control.CONF))
        self._listener = Listener(settings.directory)
        self._admission = Admission(settings, volume, self._now)
        self._group = Group(settings, volume, self._admission)

        self._master = Node('neomaster', mains.master)
        self._storage = Node('neostorage', mains.storage)
        self._admin = Node('neoadmin', mains.admin)
        self._nodes = self._master, self._storage, self._admin
        self._backup = Program('neobackup', mains.backup)
        self._check = Program('neobackup-check', mains.check)
        self._keep_history = Program('keep-history', mains.keep_history)
        self._accept = Program('accept-data', mains.accept)
        self._members = Program('members', mains.members)
        self._read_backup = Program('read-backup', mains.read_backup)
        self._jobs = (self._backup, self._check, self._keep_history, self._accept, self._members,
                      self._read_backup)
        self._outage = Outage(self._read_backup, self._neoctl)
        self._check_at = next_run(volume.last_check(), CHECK_AT)

        self._status: int | None = None         # for the exit, once it is stopping
        self._signalled = -inf
        self._stop_began: float | None = None
        # While the backup job cannot save yet: when the backup last had all commits.
        self._saved_until: float | None = None
        self._has_announced_wait = False
        self._is_leaving = False                # the other members may still need its nodes
        self._told: dict[Program, object] = {}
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
            if self._status is None or self._awaits_first_file():
                self._keep_running()
            elif self._has_left() and self._stop_in_order():
                self._log(INFO, 'stopped')
                return self._status
            sockets = [waker, *self._listener.sockets, *self._backup.sockets,
                       *self._members.sockets, *self._admin.sockets, *self._storage.sockets]
            select.select(sockets, [], [], QUIET_TICK if self._is_quiet() else TICK)
            with suppress(BlockingIOError):
                waker.recv(256)

    def _is_quiet(self) -> bool:
        """Return whether all is well, and no start, stop or wait is about to end."""
        if self._status is not None or self._admission.refusal():
            return False
        if not all(node.pid and node.is_ready and not node.failures for node in self._nodes):
            return False
        return not any(program.is_stopping or self._now < program.due < inf
                       for program in (*self._nodes, *self._jobs))

    def _listen_to_signals(self) -> socket.socket:
        """Process 1 gets only the signals that it handles."""
        waker, self._signals = socket.socketpair()
        waker.setblocking(False)
        self._signals.setblocking(False)
        signal.set_wakeup_fd(self._signals.fileno(), warn_on_full_buffer=False)
        for number in STOP_SIGNALS:
            signal.signal(number, lambda *_: self._take_stop_signal())
        signal.signal(signal.SIGHUP, lambda *_: self._reload())
        signal.signal(signal.SIGCHLD, lambda *_: None)
        return waker

    def _take_stop_signal(self) -> None:
        if self._status is None:
            self._signalled = time.monotonic()
        self._begin_stop(0)

    def _begin_stop(self, status: int) -> None:
        if self._status is None:
            self._status = status

    def _reload(self) -> None:
        for node in self._nodes:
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
        if control.is_container() and is_loopback(settings.host):
            self._log(WARNING, 'other containers cannot connect: set NEO_ADVERTISE to the name of'
                      ' this service')

    # -- the children -----------------------------------------------------------------------------
    def _advance_clock(self) -> None:
        before, self._now = self._now, time.monotonic()
        for node in self._nodes:
            if self._now - before > FROZEN:
                node.forgive(self._now)
        for program in *self._nodes, *self._jobs:
            program.tick(self._now)
        self._read_reports()
        if self._group.standing.is_left_over:
            self._admission.stand_still(self._now)
        else:
            self._admission.tick(self._now)

    def _read_reports(self) -> None:
        try:
            message = self._backup.received()
            known = self._saved_until if self._backup.pid else None
            self._saved_until = message.get('saved_until', known)
            self._admission.report(message)
            if not self._members.is_stopping:           # it has seen the files of before
                self._follow_group(self._members.received())
        except OSError as error:
            self._admission.report({'problem': 'the volume cannot be changed: %s' % error})

    def _follow_group(self, message: control.Message) -> None:
        if message.get('has_left'):
            self._is_leaving = False
        self._group.report(message)
        if message and self._admission.awaits_restore and not self._is_busy:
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
                for program in *self._nodes, *self._jobs:
                    if program.pid == pid:
                        self._exited(program, os.waitstatus_to_exitcode(status))

    def _exited(self, program: Program, status: int) -> None:
        was_stopped = program.is_stopping and status != -signal.SIGABRT
        if program is self._backup:
            self._read_reports()
        if program is self._accept:
            self._finish_accepting(program.received())
        if program is self._read_backup:
            self._outage.take_backup(program.received(), self._now)
        is_failure = not was_stopped and status != 0
        program.exited(status, self._now, is_failure)
        if was_stopped or self._status is not None:
            return
        if isinstance(program, Node):
            self._node_exited(program, status)
        elif program is self._check and status < 0:
            self._log(WARNING, 'the check of the backup has exited %s: it runs again in an hour'
                      % how(status))
            self._check_at = datetime.now() + timedelta(hours=1)
        elif program is self._check:
            self._volume.note_check()
            self._check_at = next_run(datetime.now(), CHECK_AT)
        elif program is self._keep_history and not status:
            program.due = inf
        elif program is self._backup and status < 0:
            self._admission.report({'problem': 'the backup has exited ' + how(status)})

    def _node_exited(self, node: Node, status: int) -> None:
        if not status:                  # after `neoctl stop`, the others follow
            node.due = self._now + ALL_STOP
            if all(not other.pid and other.status == 0 for other in self._nodes):
                self._begin_stop(0)
        elif node is self._admin and status == USAGE_STATUS and not node.was_ready:
            self._begin_stop(USAGE_STATUS)      # it has no files, so a setting is wrong
        else:
            self._log(WARNING, '%s has exited %s: starting it again in %g s'
                      % (node.name, how(status), round(node.due - self._now, 1)))

    def _start_if_due(self, program: Program) -> None:
        if program.pid or self._now < program.due:
            return
        self._told.pop(program, None)
        try:
            program.start(self._now)
        except OSError as error:
            self._log(ERROR, 'cannot start %s: %s' % (program.name, error.strerror))
            program.exited(1, self._now, is_failure=True)

    def _keep_running(self) -> None:
        self._obey(self._admin.received().get('order'))
        if self._setting_aside:
            self._continue_setting_aside(self._setting_aside)
            return
        self._follow_pause()
        if self._group.is_held:
            self._stop_in_order(spared=(self._admin, self._members))
            self._start_if_due(self._admin)
        else:
            self._keep_serving()
        if self._settings.peers and self._admin.is_ready:
            self._start_if_due(self._members)
        self._follow_outage()
        self._publish()

    def _follow_outage(self) -> None:
        is_down = bool(self._group.standing.why_down)
        self._tell(self._storage, is_down=is_down)
        self._outage.update(is_down, self._storage.received(), self._now)
        if self._settings.backup and self._outage.wants_backup(self._now):
            self._start_if_due(self._read_backup)

    def _keep_serving(self) -> None:
        self._start_if_due(self._master)
        # The others would warn that they find no master, and pause.
        if self._master.is_ready or self._master.failures or self._now - self._began > STARTING:
            self._start_if_due(self._storage)
            self._start_if_due(self._admin)
        for node in self._nodes:
            # Swarm replaces an unhealthy container before that, but Compose does not.
            if node.hangs_for(self._now) > HUNG and not node.is_stopping:
                self._log(ERROR, '%s hangs: aborting it' % node.name)
                node.stop(self._now + BACKUP_STOP, signal.SIGABRT)
        if self._settings.keep_history and self._admission.may_back_up and not self._pausing:
            self._start_if_due(self._keep_history)
        if self._settings.backup:
            self._keep_backing_up()

    def _follow_pause(self) -> None:
        if self._pausing and self._pausing.is_closed:
            self._end_pause()
        if self._pausing and not self._is_paused and self._stop(self._backup, self._check):
            self._is_paused = True
            self._pausing.answer()

    def _keep_backing_up(self) -> None:
        if self._accepting and self._accepting.is_closed:
            self._stop(self._accept)
        if self._accepting and not self._accept.pid:
            if not self._stop(self._backup, self._check):
                return
            self._start_if_due(self._accept)
        if self._accepting or self._pausing or not self._group.has_joined:
            return
        self._start_if_due(self._backup)
        self._tell(self._backup, may_follow=self._admission.may_back_up)
        if self._is_writing and not self._backup.is_stopping and datetime.now() >= self._check_at:
            self._start_if_due(self._check)

    def _end_pause(self) -> None:
        self._pausing = None
        self._is_paused = False
        self._backup.due = 0            # the command may have solved the job's problem

    def _stop(self, *programs: Program) -> bool:
        """Return whether they have stopped."""
        for program in programs:
            program.stop(self._now + (NODE_STOP if isinstance(program, Node) else BACKUP_STOP))
        return not any(program.pid for program in programs)

    def _awaits_first_file(self) -> bool:
        """Return whether the stop waits for a backup job that follows a crash.  Other members would
        not wait, and warn instead."""
        if self._stop_began is not None or self._settings.peers:
            return False
        if self._saved_until is None or self._saved_until > self._signalled:
            return False
        if self._now >= self._signalled + SAVING:
            self._log(WARNING, NOT_SAVED)
            return False
        if self._now > self._signalled + 1 and not self._has_announced_wait:
            self._has_announced_wait = True
            self._log(INFO, 'waiting until the backup has the last commits')
        return True

    def _has_left(self) -> bool:
        """Return whether the nodes may stop.  The backup's writer needs the running cluster to save
        the last commits, and the other members may be stopping too."""
        if self._stop_began is None:
            self._stop_began = self._now
            self._begin_leaving()
        if self._is_leaving and self._now >= self._stop_began + LEAVING:
            self._log(WARNING, NOT_SAVED)
            self._is_leaving = False
        if self._is_leaving and self._members.pid:
            self._admin.received()      # an order comes too late now
            self._publish()
            return False
        self._backup.hurry(self._stop_began + BACKUP_STOP)
        return True

    def _begin_leaving(self) -> None:
        has_nodes = self._admin.pid and (self._master.pid or self._storage.pid)
        if not (has_nodes and self._members.pid):
            return
        self._is_leaving = True
        self._backup.stop(self._now + SAVING)
        self._stop(*[job for job in self._jobs if job is not self._members])
        self._publish()
        self._members.send(is_stopping=True)

    def _stop_in_order(self, spared: tuple[Program, ...] = ()) -> bool:
        """The backup goes first, so that it can save the last commits.  The storage goes last, so
        that the master can finish those that are under way."""
        steps = self._jobs, (self._admin, self._master), (self._storage,)
        return all(self._stop(*[program for program in step if program not in spared])
                   for step in steps)

    # -- the status -------------------------------------------------------------------------------
    def _problems(self) -> list[str]:
        if self._group.is_held:
            return [with_file(text, self._neoctl) for text in self._group.standing.problems]
        found = [self._why_failing(node) for node in self._nodes if node.is_failing(self._now)]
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
        refusal = with_file(self._admission.refusal(), self._neoctl)
        problems = self._problems()
        self._tell(self._master, refusal=refusal)
        group = self._group
        why_down = with_file(group.standing.why_down, self._neoctl)
        if group.set_aside:
            why_down = refusal
        self._tell(self._admin, problems=problems, growth=group.growth,
                   why_down=why_down or group.short_list, state=encoded(self._state()))
        lines = [*dict.fromkeys(filter(None, (*problems, group.growth, why_down)))]
        if refusal and refusal not in lines and not self._admission.is_undecided:
            lines.append(refusal)
        for line in lines:
            if line not in self._logged:
                self._log(WARNING, line)
        self._logged = lines

    def _state(self) -> ServerState:
        outage = self._outage
        return self._group.state(self._is_busy)._replace(
            is_writing=self._is_writing, is_stopping=self._stop_began is not None,
            last_commit=outage.last_commit, is_behind=outage.is_behind,
            last_saved=outage.last_saved)

    @property
    def _is_writing(self) -> bool:
        admission = self._admission
        if not (self._backup.pid and admission.is_writer and admission.may_back_up):
            return False
        # A job reports the end of an earlier problem only after some seconds.
        return self._backup.is_stopping or not admission.problem()

    def _tell(self, program: Program, **message: object) -> None:
        if program.pid and self._told.get(program) != message:
            self._told[program] = message
            program.send(**message)

    def _why_unhealthy(self) -> str:
        """A container that waits for a person is healthy: Swarm would kill it otherwise."""
        for node in self._nodes:
            if node.hangs_for(self._now):
                return '%s hangs' % node.name
        if self._now - self._began < STARTING and not all(node.is_ready for node in self._nodes):
            return 'the nodes are starting'
        return ''

    # -- requests ---------------------------------------------------------------------------------
    def _handle(self, caller: Caller, request: str) -> None:
        try:
            if request == control.HEALTH:
                caller.answer(problem=self._why_unhealthy())
            elif request == control.DESCRIBE:
                caller.answer(**self._description())
            elif self._status is not None:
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
        return {'place': backup and backup.place, 'key_file': backup and backup.key_file,
                'keep': backup and backup.keep,
                'environment': {name: value for name, value in os.environ.items()
                                if name.startswith('AWS_')},
                'keep_history': self._settings.keep_history, 'neoctl': self._neoctl,
                'is_busy': self._is_busy,
                'is_alone': self._settings.is_alone,
                'own': self._settings.own, 'peers': self._settings.peers,
                'why_emptied': with_file(self._volume.why_emptied(bool(backup)), self._neoctl),
                'is_failing': any(node.is_failing(self._now)
                                  for node in (self._master, self._storage)),
                'has_lost_backup': self._admission.was_emptied,
                'watch': self._admission.watch,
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
            self._accept.due = 0
        else:
            raise UsageError('neoserver does not know the request %r' % request)

    def _admit(self) -> None:
        if self._admission.needs_decision:
            self._log(INFO, ADMITTED)
        self._admission.admit()
        self._look_again()

    def _look_again(self) -> None:
        """Let the next job look at the backup, at once."""
        self._stop(self._backup)
        self._backup.due = 0

    def _obey(self, order: int | None) -> None:
        """A restore on any member repeats its order until the state shows it."""
        group = self._group
        if order == ServerOrder.SAVE:
            self._backup.stop(self._now + SAVING)       # it saves the rest, and is started again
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
        if directory:
            with suppress(OSError):     # then only the advice is wrong, until it has joined
                self._volume.forget_set_aside()

    def _begin_setting_aside(self, then: Callable[..., None], keeps_files: bool = True) -> None:
        self._setting_aside = then
        self._keeps_files = keeps_files

    def _continue_setting_aside(self, then: Callable[..., None]) -> None:
        if not self._stop_in_order():
            return
        self._setting_aside = None
        try:
            directory = self._volume.set_aside(self._keeps_files)
        except OSError as error:
            then(error='cannot set the files aside: %s' % error)
            if self._volume.is_being_set_aside:         # half of them must not be served
                self._log(ERROR, 'cannot set the files aside: %s' % error)
                self._begin_stop(1)
            return
        outcome = 'set aside in ' + directory if directory else 'deleted'
        self._log(WARNING, 'the files of the nodes were ' + outcome)
        self._admission.begin_again()
        self._group.begin_again()
        for node in self._nodes:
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
