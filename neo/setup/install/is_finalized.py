"""Prints whether a master's state file is of a finalized cluster.  The installer has no library to
read that file, so it runs this in the release that it is about to replace."""
import sys

from ...master.leading.state import FORMAT
from ...runtime.daemon.statefile import SavedState

if __name__ == '__main__':
    values = SavedState(sys.argv[1]).load()
    print(values is not None and values['format'] >= FORMAT)
