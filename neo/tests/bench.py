"""Runs tools/bench in a process of the fork server, which has imported most of what it needs."""
import runpy
import signal
import sys

from .forkserver import ROOT

BENCH = ROOT / 'tools' / 'bench'


def main():
    signal.signal(signal.SIGPIPE, signal.SIG_IGN)       # as in a new interpreter
    sys.path.insert(0, str(BENCH.parent))
    try:
        runpy.run_path(str(BENCH), run_name='__main__')
    except SystemExit as leaving:
        if isinstance(leaving.code, str):
            print(leaving.code, file=sys.stderr)
        raise
