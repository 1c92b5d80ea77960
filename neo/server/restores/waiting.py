"""A restore often begins seconds after its servers were started, so it waits for them."""
import time
from collections.abc import Callable

from ...local import control

OWN_SERVER = 20.0               # seconds in which a neoserver that was started accepts commands
SERVERS = 120.0                 # … in which all nodes answer. DNS caches keep a name for 30 s
POLL = .3

# Returns who is awaited, or ''.
type Awaited = Callable[[], str]


def wait_for(awaited: Awaited, seconds: float, say: Callable[[str], None]) -> None:
    """Return once nobody is awaited, or after so many seconds.  The caller's next step then finds
    the same server missing, and says what to do."""
    until = time.monotonic() + seconds
    announced = ''
    while (who := awaited()) and (left := until - time.monotonic()) > 0:
        if who != announced:
            announced = who
            say('waiting for up to %.0f s for %s' % (left, who))
        time.sleep(POLL)


def wait_for_own_server(directory: str, say: Callable[[str], None]) -> None:
    def awaited() -> str:
        return '' if control.is_running(directory) else 'this server to start'

    wait_for(awaited, OWN_SERVER, say)
