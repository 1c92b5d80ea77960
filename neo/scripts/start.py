"""Where all commands begin.  Loading one takes a moment, in which Ctrl-C ends it without a word."""
import os
import signal
import sys
from functools import partial
from importlib import import_module
from io import TextIOWrapper


def _use_any_streams() -> None:
    """What was closed is /dev/null, else a socket or a database may take its place.  Characters
    that a terminal does not know are written as Python writes them."""
    for name, mode in ('stdin', 'r'), ('stdout', 'w'), ('stderr', 'w'):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, mode))
    if isinstance(sys.stdout, TextIOWrapper):
        sys.stdout.reconfigure(errors='backslashreplace')


def run(command: str) -> int:
    """Its exit status."""
    _use_any_streams()
    # Who is started with SIGINT ignored, as a job in the background of a script, goes on so.
    heeded = signal.getsignal(signal.SIGINT) is signal.default_int_handler
    if heeded:
        signal.signal(signal.SIGINT, signal.SIG_DFL)
    main = import_module('neo.scripts.' + command).main
    if heeded:
        signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        return main()
    except KeyboardInterrupt:           # a daemon that was only beginning
        return 128 + signal.SIGINT


neomaster, neostorage, neoadmin, neoctl, neomigrate, neobackup, neosimple = (
    partial(run, command) for command in (
        'neomaster', 'neostorage', 'neoadmin', 'neoctl', 'neomigrate', 'neobackup', 'neosimple'))
