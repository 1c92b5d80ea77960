"""Find the objects that only the cycle collector would free, here or in a daemon."""
import gc
import importlib
import json
import os
import signal
import sys
from collections import Counter
from pathlib import Path
from types import FrameType, FunctionType
from typing import Any

from .daemons import wait_for
from .forkserver import Fork

# The cycles of ZODB, zope.interface, argparse and botocore.
FOREIGN = {'ObjectWriter', 'Provides', 'HelpFormatter', 'RestXMLParser'}


def collect() -> dict[str, int]:
    """Collect the garbage, and return how many objects of each kind it had."""
    gc.set_debug(gc.DEBUG_SAVEALL)
    gc.collect()
    gc.set_debug(0)
    found = Counter(map(kind_of, without_foreign(gc.garbage)))
    gc.garbage.clear()
    gc.collect()
    return dict(found)


def without_foreign(garbage: list[object]) -> list[object]:
    left = {id(value): value for value in garbage}
    foreign = [value for value in garbage if kind_of(value) in FOREIGN]
    while foreign:
        value = foreign.pop()
        if left.pop(id(value), None) is not None:
            foreign += gc.get_referents(value)
    return list(left.values())


def kind_of(value: object) -> str:
    if type(value) is FrameType:
        return 'frame of ' + value.f_code.co_qualname
    if type(value) is FunctionType:
        return value.__qualname__
    return type(value).__qualname__


def spawn(module: str, arguments: list[str], *others: Any) -> Fork:
    """For a Cluster: start a process that collects garbage only for `collect_in`."""
    return Fork(__name__, [module, *arguments], *others)


def collect_in(daemon: Any, directory: str) -> dict[str, int]:
    report = Path(directory, 'garbage.json')
    report.unlink(missing_ok=True)
    wait_for(Path(directory, 'watched-%d' % daemon.pid).exists, 'the start of ' + daemon.name)
    daemon.signal(signal.SIGURG)
    wait_for(report.exists, 'the garbage of ' + daemon.name)
    return json.loads(report.read_text())


def write_report(number: int, frame: object) -> None:
    draft = Path('garbage.draft')
    draft.write_text(json.dumps(collect()))
    draft.rename('garbage.json')


def main() -> int:
    gc.disable()
    signal.signal(signal.SIGURG, write_report)
    Path('watched-%d' % os.getpid()).touch()
    return importlib.import_module(sys.argv.pop(1)).main()
