"""An interrupt that arrives just as a lock is acquired must not leave the client's locks held."""
import _thread
import ast
import signal
import sys
import threading
from pathlib import Path

import pytest

import neo.client
from neo.bucket.fencing import Fence
from neo.client.session.log import Log
from neo.runtime.system.locks import WITH_HAS_A_GAP, reentrant_lock


class Interrupt(Exception):
    pass


def interrupt(*_):
    raise Interrupt


def stays_held(lock, use):
    """Interrupt `use()` at the moment at which it gets `lock`."""
    is_taken = threading.Event()
    may_run = threading.Event()

    def hold():
        with lock:
            is_taken.set()
            may_run.wait()
            # With this switch interval, the main thread gives up the GIL only when it blocks.
            _thread.interrupt_main(signal.SIGUSR1)

    holder = threading.Thread(target=hold)
    holder.start()
    is_taken.wait()
    handler, interval = signal.signal(signal.SIGUSR1, interrupt), sys.getswitchinterval()
    sys.setswitchinterval(60)
    try:
        with pytest.raises(Interrupt):
            may_run.set()
            use()
    finally:
        sys.setswitchinterval(interval)
        holder.join()
        signal.signal(signal.SIGUSR1, handler)
    is_held = lock._is_owned() if hasattr(lock, '_is_owned') else lock.locked()
    if is_held:
        lock.release()
    return is_held


def entering(lock):
    def use():
        with lock:
            sys.getswitchinterval()     # the interrupt arrives after a call
    return use


def test_which_pythons_have_the_gap():
    lock = threading.RLock()
    assert stays_held(lock, entering(lock)) == WITH_HAS_A_GAP


def test_our_lock_is_released():
    lock = reentrant_lock()
    assert not stays_held(lock, entering(lock))


def test_the_lock_of_requests_to_a_bucket_is_released():
    fence = Fence(lambda key, is_deletion: None)
    assert not stays_held(fence._lock, lambda: fence.is_quiet(0))


def test_the_lock_of_the_log_file_is_released(tmp_path):
    log = Log(str(tmp_path / 'log'))
    lock = log._file.lock
    assert not stays_held(lock, entering(lock))
    log.close()


def test_the_client_makes_no_lock_that_with_would_expose():
    """A plain Lock is either new when `with` takes it, or is only looked at."""
    found = set()
    for path in Path(neo.client.__file__).parent.rglob('*.py'):
        source = path.read_text()
        if 'threading' not in source:
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Assign):
                value = ast.unparse(node.value)
                if any(kind + '(' in value for kind in ('Lock', 'Event', 'Condition', 'Semaphore')):
                    found.add((path.name, ast.unparse(node.targets[0])))
    assert found == {('commits.py', 'present'), ('delivery.py', 'mine'), ('pack.py', 'mine'),
                     ('delivery.py', 'self._teller'), ('pack.py', 'self._latest')}
