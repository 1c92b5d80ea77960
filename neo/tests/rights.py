"""Tests that need files which can't be written to or looked at, where root runs them."""
import ctypes
from contextlib import contextmanager

VERSION = 0x20080522            # of the structures of capget(2)
CAP_DAC_OVERRIDE = 1 << 1


@contextmanager
def as_everybody():
    """What the rights of a file forbid is forbidden to this thread, even if it is root's."""
    libc = ctypes.CDLL(None, use_errno=True)
    header = (ctypes.c_uint32 * 2)(VERSION, 0)
    sets = (ctypes.c_uint32 * 6)()      # effective, permitted and inheritable; twice 32 of each

    def call(function):
        if function(header, sets):
            raise OSError(ctypes.get_errno(), 'the rights of this thread can not be changed')

    call(libc.capget)
    former = sets[0]
    sets[0] &= ~CAP_DAC_OVERRIDE
    call(libc.capset)
    try:
        yield
    finally:
        sets[0] = former
        call(libc.capset)


def make_unknown(path):
    """Put a link there whose `stat` fails for every user, as that of a file on a failing disk."""
    path.unlink(missing_ok=True)
    path.symlink_to('x' * 300)
