"""neomaster, for which the day that garbage is spared, and the minute between packs, last a second.
"""
from typing import Any

from ..configuration.options import MASTER
from ..protocol.limits import CollectLimits, HoldLimits, PackCadence
from ..scripts import neomaster
from ..scripts.daemon.lifecycle import run_daemon
from .forkserver import Fork

LIMITS = CollectLimits(grace=1, retry=.2, chunks=.5, idle_chunks=1, import_pause=1)


def module_for(module: str) -> str:
    return __name__ if module == neomaster.__name__ else module


def spawn(module: str, arguments: list[str], directory: str, output: str) -> Fork:
    return Fork(module_for(module), arguments, directory, output)


def main() -> Any:
    def make(options: Any, address: Any) -> Any:
        master = neomaster.make(options, address)
        master.amounts = master.amounts._replace(
            collect=LIMITS, packs=PackCadence(shortest=1, tick=.2), holds=HoldLimits(reconnect=2))
        return master
    return run_daemon(MASTER, __doc__, None, neomaster.check, make)
