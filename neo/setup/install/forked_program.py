"""A module that runs as with `python -m`, but in a fork of this process, whose memory it shares."""
import gc
import os
import runpy
import sys
import traceback
from collections.abc import Sequence
from contextlib import suppress
from typing import IO, NoReturn


class ForkedProgram:
    """Has the part of Popen that a job needs.  `stdout` includes the errors.  Unlike a child of a
    neoserver, it gets the terminal's Ctrl-C, and outlives its parent."""

    def __init__(self, module: str, arguments: Sequence[str]) -> None:
        its_input, to_it = os.pipe()
        from_it, its_output = os.pipe()
        sys.stdout.flush()
        sys.stderr.flush()
        gc.freeze()                     # a collection in the child would copy all shared pages
        self._pid = os.fork()
        if not self._pid:
            _run(module, arguments, its_input, its_output, unused=(to_it, from_it))
        os.close(its_input)
        os.close(its_output)
        self.stdin = _text(to_it, 'w')
        self.stdout = _text(from_it, 'r')
        self.returncode = 0

    def communicate(self) -> None:
        """Wait for the exit, once all of the output is read."""
        self.stdin.close()
        self.stdout.close()
        with suppress(ChildProcessError):       # SIGCHLD is ignored; Popen takes that for 0 too
            _, status = os.waitpid(self._pid, 0)
            self.returncode = os.waitstatus_to_exitcode(status)


def _text(descriptor: int, mode: str) -> IO[str]:
    return open(descriptor, mode, buffering=1, encoding='utf-8', errors='replace')


def _run(module: str, arguments: Sequence[str], its_input: int, its_output: int,
         unused: Sequence[int]) -> NoReturn:
    status = 1
    try:
        os.dup2(its_input, 0)
        os.dup2(its_output, 1)
        os.dup2(its_output, 2)
        for descriptor in its_input, its_output, *unused:
            os.close(descriptor)        # or else the parent's exit would not end the input
        sys.stdin = _text(0, 'r')
        sys.stdout = _text(1, 'w')
        sys.stderr = _text(2, 'w')
        sys.argv = [module, *arguments]
        runpy.run_module(module, run_name='__main__')
        status = 0
    except SystemExit as leaving:
        if isinstance(leaving.code, str):
            print(leaving.code, file=sys.stderr)
        else:
            status = leaving.code or 0
    except BaseException:
        traceback.print_exc()
    finally:
        with suppress(OSError):
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(status)
