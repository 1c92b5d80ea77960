"""Process file descriptors, also for a Python that was built against older kernel headers."""
import ctypes
import os
import signal

# These system calls have the same numbers on all architectures but Alpha and MIPS.
SEND_SIGNAL, OPEN = 424, 434
_libc = ctypes.CDLL(None, use_errno=True)


def open_process(pid: int) -> int:
    """Return a descriptor that becomes readable when the process exits."""
    if hasattr(os, 'pidfd_open'):
        return os.pidfd_open(pid)
    return _system_call(OPEN, pid, 0)


def send_signal(descriptor: int, number: int) -> None:
    """Signal the process; raise ProcessLookupError if it is gone."""
    if hasattr(signal, 'pidfd_send_signal'):
        signal.pidfd_send_signal(descriptor, number)
    else:
        _system_call(SEND_SIGNAL, descriptor, number, 0, 0)


def _system_call(*arguments: int) -> int:
    result = _libc.syscall(*map(ctypes.c_long, arguments))
    if result < 0:
        code = ctypes.get_errno()
        raise OSError(code, os.strerror(code))
    return result
