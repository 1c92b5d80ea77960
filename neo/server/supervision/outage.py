"""What the supervisor finds out about its storage and its backup while the cluster cannot start."""
from ...local.control import Message
from .programs import Program
from .requests import Caller

READ_AGAIN = 60.0               # seconds between two looks at the backup: a bucket charges for them
LONGEST_READ = 30.0
NO_ANSWER = 'its backup does not answer'


class Outage:
    """`last_commit`, `is_behind` and `last_saved` are those of ServerState.  The supervisor starts
    the `reader` of the backup.  `neoctl` is the command that reaches this server."""

    def __init__(self, reader: Program, neoctl: str) -> None:
        self.last_commit: int | None = None
        self.is_behind = False
        self.last_saved: int | None = None
        self._reader = reader
        self._neoctl = neoctl
        self._is_down = False
        self._read_at = 0.0
        self._callers: list[Caller] = []

    def update(self, is_down: bool, from_storage: Message, now: float) -> None:
        self._is_down = is_down
        if is_down:
            self.last_commit = from_storage.get('last_commit', self.last_commit)
            self.is_behind = from_storage.get('is_behind', self.is_behind)
        else:                           # the next outage must not show these figures
            self.last_commit = None
            self.is_behind = False
            self.last_saved = None
            self._read_at = 0.0
        if now >= self._reader.started + LONGEST_READ:
            self._reader.stop(kill_at=now)

    def add_caller(self, caller: Caller) -> None:
        """Let a command wait for the next result of the reader."""
        self._callers.append(caller)

    def wants_backup(self, now: float) -> bool:
        return bool(self._callers) or (self._is_down and now >= self._read_at)

    def take_backup(self, message: Message, now: float) -> None:
        """Take note of what the reader has reported before its exit."""
        self.last_saved = message.get('last_saved')
        self._read_at = now + READ_AGAIN
        for caller in self._callers:
            if self.last_saved is None:
                caller.answer(error=message.get('error', NO_ANSWER))
            else:
                caller.answer(last_saved=self.last_saved, neoctl=self._neoctl)
        self._callers.clear()
