"""Run a module in a Python without Linux's extras, and with /proc hidden.  This needs root.

    python -m neo.tests.posix.interpreter [--gevent] MODULE ARGUMENT…

With `pytest`, the daemons that tests fork still have all of Linux.  Do not use its option -n.
"""
import ctypes
import os
import re
import runpy
import select
import sys
import sysconfig
from importlib import import_module, reload
from types import ModuleType
from typing import Any

OS = (r'memfd_create|MFD_.*|O_(TMPFILE|PATH|DIRECT|NOATIME)|eventfd.*|timerfd.*|pidfd_open|pipe2'
      r'|fdatasync|posix_fa.*|POSIX_FADV_.*|sched_[gs]et.*|.*xattr|splice|copy_file_range'
      r'|getrandom|[gs]etres[ug]id|waitid|unshare|setns')
SOCKET = (r'MSG_(NOSIGNAL|MORE|FASTOPEN)|SOCK_(NONBLOCK|CLOEXEC)|TCP_(?!NODELAY).*'
          r'|SO_(PEERCRED|PASSCRED|DOMAIN|PROTOCOL|MARK|PRIORITY)')
EXTRAS = {
    'select': r'epoll|EPOLL.*', 'os': OS, 'posix': OS, 'socket': SOCKET, '_socket': SOCKET,
    'time': r'CLOCK_(BOOTTIME|TAI)|pthread_getcpuclockid',
    'signal': r'pidfd_send_signal|sigwaitinfo|sigtimedwait|SIGRT.*',
    'fcntl': r'F_(OFD_.*|[GS]ETLEASE|[GS]ETPIPE_SZ|.*SEAL.*)',
    'mmap': r'MAP_POPULATE|MADV_.*(FORK|HUGEPAGE|DUMP)', 'resource': r'prlimit|RUSAGE_THREAD',
}
C_FUNCTIONS = {'prctl', 'setfsuid', 'setfsgid', 'syncfs', 'adjtimex'}
PROC = '/proc/for-tests'


def strip(module: ModuleType) -> None:
    for name in list(vars(module)):
        if re.fullmatch(EXTRAS[module.__name__], name):
            delattr(module, name)
    if hasattr(module, '__all__'):
        module.__all__[:] = [name for name in module.__all__ if hasattr(module, name)]


class StrippingLoader:
    """Also strips fresh copies of a module."""

    def __init__(self, loader: Any) -> None:
        self._loader = loader
        self.create_module = loader.create_module

    def exec_module(self, module: ModuleType) -> None:
        self._loader.exec_module(module)
        strip(module)


class Library(ctypes.CDLL):
    def __getattr__(self, name: str) -> Any:
        if name in C_FUNCTIONS:
            raise AttributeError(name)
        return super().__getattr__(name)


def remove_extras() -> None:
    assert 'neo.platforms' not in sys.modules
    sysconfig.get_config_vars()         # their file is named after the platform
    sys.platform = 'posix'              # with `darwin`, libraries would load Apple's frameworks
    for name in EXTRAS:
        strip(import_module(name))
    os.process_cpu_count = os.cpu_count     # as `os` defines it without sched_getaffinity
    select.__spec__.loader = StrippingLoader(select.__spec__.loader)
    ctypes.CDLL = Library
    for name in {'selectors', 'shutil', 'tempfile'} & set(sys.modules):
        reload(sys.modules[name])       # these choose their system calls when they are imported
    os.environ['NEO_TEST_PROC'] = PROC


def hide_proc() -> None:
    """Move /proc to PROC, where only test helpers look, in a private mount namespace."""
    libc = ctypes.CDLL(None, use_errno=True)
    new_namespace, private_tree = 0x20000, 0x44000

    def check(result: int) -> None:
        if result:
            raise OSError(ctypes.get_errno(), 'cannot hide /proc: this needs root')
    check(libc.unshare(new_namespace))
    check(libc.mount(None, b'/', None, private_tree, None))
    check(libc.mount(b'none', b'/proc', b'tmpfs', 0, None))
    os.mkdir(PROC)
    check(libc.mount(b'proc', PROC.encode(), b'proc', 0, None))


class Plugin:
    def pytest_runtestloop(self) -> None:
        from ..forkserver import server
        server()
        hide_proc()


def main() -> None:
    del sys.argv[0]
    remove_extras()
    if sys.argv[0] == '--gevent':
        from gevent import monkey
        monkey.patch_all()
        del sys.argv[0]
    if sys.argv[0] == 'pytest':
        import pytest
        C_FUNCTIONS.remove('prctl')     # the tests start their S3 server with it
        sys.exit(pytest.main(sys.argv[1:], [Plugin()]))
    hide_proc()
    runpy.run_module(sys.argv[0], run_name='__main__')


if __name__ == '__main__':
    main()
