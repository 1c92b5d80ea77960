"""Starts the programs of tools/bench.

A measurement gives each Python program a new interpreter.  A smoke test (--quick) would spend most
of its time on their imports, so it runs them in forks of this process.
"""
import gc
import os
import runpy
import signal
import subprocess
import sys
import threading
import traceback
from collections.abc import Sequence
from functools import partial
from typing import Any, NoReturn

_uses_forks = False


def use_forks() -> None:
    """Fork from now on.  All programs must belong to this checkout."""
    from neo.tests.forkserver import warm_up
    global _uses_forks
    warm_up()
    _uses_forks = True


def uses_forks() -> bool:
    return _uses_forks


def popen(command: Sequence[Any], **options: Any) -> subprocess.Popen[Any]:
    """Act as `subprocess.Popen`."""
    return subprocess.Popen(command, **_with_fork(command, options))


def run(command: Sequence[Any], **options: Any) -> subprocess.CompletedProcess[Any]:
    """Act as `subprocess.run`."""
    return subprocess.run(command, **_with_fork(command, options))


def _can_fork(command: Sequence[Any]) -> bool:
    if not _uses_forks or command[0] != sys.executable or 'LD_PRELOAD' in os.environ:
        return False
    # Timers only wait.  Any other thread may hold a lock that the fork would need.
    return all(thread is threading.current_thread() or isinstance(thread, threading.Timer)
               for thread in threading.enumerate())


def _with_fork(command: Sequence[Any], options: dict[str, Any]) -> dict[str, Any]:
    if not _can_fork(command):
        return options
    arguments = [str(word) for word in command[1:]]
    return options | {'preexec_fn': partial(_become, arguments, options)}


def _become(arguments: list[str], options: dict[str, Any]) -> NoReturn:
    """Run the program in place of the `exec`.  Popen has set the streams and the directory."""
    status = 1
    try:
        _reset_after_fork(options)
        _interpret(arguments)
        status = 0
    except SystemExit as leaving:
        if isinstance(leaving.code, str):
            print(leaving.code, file=sys.stderr)
        else:
            status = leaving.code or 0
    except BaseException:
        traceback.print_exc()
    finally:
        try:
            sys.stdout.flush()
        finally:
            os._exit(status)


def _reset_after_fork(options: dict[str, Any]) -> None:
    if 'preexec_fn' in options:
        options['preexec_fn']()
    if options.get('env') is not None:
        os.environ.clear()
        os.environ.update(options['env'])
    gc.freeze()                 # inherited garbage must not close descriptors that are reused
    gc.enable()
    os.closerange(3, os.sysconf('SC_OPEN_MAX'))     # which also lets Popen return
    sys.stdin = open(0, closefd=False)
    sys.stdout = open(1, 'w', closefd=False)
    sys.stderr = open(2, 'w', buffering=1, closefd=False)
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)


def _interpret(arguments: list[str]) -> None:
    if arguments[0] == '-m':
        sys.argv = arguments[1:]
        sys.modules.pop(arguments[1], None)         # or runpy would warn
        runpy.run_module(arguments[1], run_name='__main__', alter_sys=True)
    else:
        sys.argv = arguments
        sys.path.insert(0, os.path.dirname(arguments[0]))
        runpy.run_path(arguments[0], run_name='__main__')
