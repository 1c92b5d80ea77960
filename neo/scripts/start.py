"""The entry points of all commands.  Ctrl-C exits silently while a command is being imported."""
import gc
import os
import signal
import sys
from functools import partial
from importlib import import_module
from io import TextIOWrapper

from ..platforms import exit_if_unsupported

# These pass millions of records, which hold no cycles.
COPYING = 'neobackup', 'neomigrate'
TOOLS = *COPYING, 'neoctl'
DAEMONS = 'neomaster', 'neostorage', 'neoadmin'
YOUNG_OBJECTS = 20_000          # between two garbage collections
KEPT_HEAP = 4 << 20             # bytes


def _use_any_streams() -> None:
    """Open /dev/null for closed standard streams, so that no socket or database takes their place.
    Escape characters that the terminal cannot encode."""
    from ..runtime.system.output import protect_streams
    for name, mode in ('stdin', 'r'), ('stdout', 'w'), ('stderr', 'w'):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, mode))
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors='backslashreplace')
    protect_streams()                   # also for a traceback, and for what is logged at exit


def run(command: str) -> int:
    exit_if_unsupported(command)
    if os.getpid() == 1 and command in ('neoserver', *DAEMONS):
        # The first process of a container gets only the signals that it handles.
        signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    _use_any_streams()
    # If SIGINT is ignored, as in a script's background job, it stays ignored.
    heeded = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if heeded:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    if command in TOOLS:
        gc.disable()                    # imports leave little garbage
    main = import_module('neo.scripts.' + command).main
    if command in TOOLS:
        gc.freeze()                     # neither collections nor the exit look at the modules
        gc.enable()
    if command in COPYING:
        gc.set_threshold(YOUNG_OBJECTS)
        bytes(KEPT_HEAP)                # as in neostorage.keep_free_heap
    if heeded:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        return main()
    except KeyboardInterrupt:           # a daemon that was still starting
        return 128 + signal.SIGINT
    except Exception:
        import logging
        import traceback

        from ..runtime.system import journal, logs
        if command not in DAEMONS and not journal.is_journal(sys.stderr):
            raise
        logs.report(traceback.format_exc().rstrip(), logging.CRITICAL)
        return 1


neomaster, neostorage, neoadmin, neoctl, neomigrate, neobackup, neosimple, neoserver = (
    partial(run, command) for command in (
        'neomaster', 'neostorage', 'neoadmin', 'neoctl', 'neomigrate', 'neobackup', 'neosimple',
        'neoserver'))
