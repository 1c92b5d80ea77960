"""A slow machine is not bypassed while another one restarts, because its copies are needed then
(docs/design/slow-machines.md, "Planned stops")."""
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from ...cluster.monitoring import health
from ...disk import exists
from ...protocol.packets import PrepareStop, SetBypassSlow
from ...protocol.types import NodeInfo, NodeKind
from ...protocol.versions import NEO_2_7
from ...runtime.ask import NoAnswer, ask, choose
from ...runtime.network.host_addresses import Address
from ...runtime.security.tls import Certificates
from ..bundles.config_files import ETC
from ..changes import write_file
from .peers import TIMEOUT
from .restarts import Description, obstacle

# Exists from before `bypass-slow` is turned off until it is on again, so it survives a crash.
MARKER = Path(ETC, 'bypass-slow.suspended')
EXPLANATION = b'neoctl has set bypass-slow to false for a restart. The next deploy sets it back.\n'
FAILOVER = 15.0                 # seconds for which the cluster may be without a primary


class Bypasses:
    """Ends and prevents bypasses for the restart of one machine.  Each plan has an instance of its
    own, so what the whole command must remember is in its private directory, `scratch`."""

    def __init__(self, admins: Sequence[Address], certificates: Certificates | None, scratch: str,
                 marker: Path = MARKER) -> None:
        self._admins = admins
        self._certificates = certificates
        self._marker = marker
        self._has_suspended = Path(scratch, 'suspended')
        # By id.  The restart causes a failover, and the next primary needs time for its verdict.
        self._slow: set[str] = set()

    def prepare_stop(self, description: Description, nodes: list[NodeInfo], may_pause: bool) -> str:
        """Have the primary end the bypass of any other machine.  Return what these nodes
        have to wait for, or ''."""
        ids = tuple(node.id for node in nodes if node.kind == NodeKind.STORAGE)
        if not ids:
            return ''
        self._slow.update(health.slow_storages(description))
        # The end of a bypass slows the site down, which is in vain while the master must stay.
        masters = [node for node in nodes if node.kind == NodeKind.MASTER]
        if why := obstacle(description, masters, may_pause):
            return why
        if _primary_knows_stops(description):
            return self._announce(ids)
        return self._suspend(description, sorted(self._slow.difference(ids)))

    def resume(self) -> None:
        """Turn `bypass-slow` on again, if this or an interrupted command has turned it off."""
        until = time.monotonic() + FAILOVER
        while not self._try_to_resume():
            if time.monotonic() > until:
                print('warning: bypass-slow may still be false: when the cluster is running, repeat'
                      ' this command', flush=True)
                return
            time.sleep(.3)

    def _announce(self, ids: tuple[str, ...]) -> str:
        for admin in self._admins:
            # During an upgrade, only some of the admin nodes know this request.
            with suppress(NoAnswer):
                return str(ask(admin, PrepareStop(ids), TIMEOUT, self._certificates).obstacle)
        return ''

    def _suspend(self, description: Description, slow: list[str]) -> str:
        """Turn the policy off, which is the only way to end a bypass under a primary of NEO 2.6.
        A slow storage that is not bypassed yet could be between the last check and the stop."""
        if not slow or not description.bypass_slow:
            return ''
        if exists(self._has_suspended):
            # The operator has turned it on again, and decides from now on.
            self._marker.unlink(missing_ok=True)
            return ''
        write_file(str(self._marker), EXPLANATION, 0o644)
        if self._set_policy(is_on=False):
            self._has_suspended.touch()
            # After Ctrl-C, nobody reads the agent's warning that `resume` has failed.
            print('bypass-slow is false until this machine has restarted: commits wait for %s. If'
                  ' this command is interrupted, repeat it' % ', '.join(slow), flush=True)
        # In any case an obstacle: a bypass may have begun since the description was made.
        return '%s is slow, and must be up to date first' % ', '.join(slow)

    def _try_to_resume(self) -> bool:
        if not exists(self._marker):
            return True
        if not self._set_policy(is_on=True):
            return False
        self._marker.unlink()
        self._has_suspended.unlink(missing_ok=True)
        print('bypass-slow is true again', flush=True)
        return True

    def _set_policy(self, is_on: bool) -> bool:
        """Return whether the primary has confirmed it.  That waits for the slow disk too."""
        try:
            # The long wait for the disk must not be spent on each admin node that hangs.
            admin = choose(self._admins, TIMEOUT, self._certificates)
            ask(admin, SetBypassSlow(is_on), certificates=self._certificates)
        except NoAnswer:
            return False
        return True


def _primary_knows_stops(description: Description) -> bool:
    return any(entry.id == description.primary and entry.version >= NEO_2_7
               for entry in description.protocols)
