"""What holds for every test."""
import gc
import os
import shutil
import signal
import sys
import tempfile
from pathlib import Path

import pytest
import transaction
from hypothesis import settings

from . import daemons, databases, forkserver, former
from .selection import Selection
from .servers.seaweedfs import isolate_aws

TEMPORARY = pytest.StashKey[str]()

# How long an example takes depends on what else this machine does.
# With CI=true, Hypothesis would ignore the seed of pyproject.toml, and try other examples.
settings.register_profile('neo', deadline=None, derandomize=False)
settings.load_profile('neo')

# Tests make many objects that live briefly, as the daemons do.
gc.set_threshold(20_000)

# Else each process that a test starts would compile all modules again.
sys.dont_write_bytecode = False
os.environ.pop('PYTHONDONTWRITEBYTECODE', None)

# A script's background job ignores SIGINT, and so would the commands that tests interrupt.
if signal.getsignal(signal.SIGINT) is signal.SIG_IGN:
    signal.signal(signal.SIGINT, signal.default_int_handler)

# The developer's own cluster is out of reach.  A test of /etc/neo/neoctl.conf in a private mount
# namespace removes NEO_CTL_FILE.
for name in list(os.environ):
    if name.startswith('NEO_') and not name.startswith('NEO_TEST_') and not name.endswith('_SEEDS'):
        del os.environ[name]
os.environ['NEO_CTL_FILE'] = os.devnull

# So are the developer's AWS account, and the metadata service of a cloud machine.
isolate_aws(os.environ)


def pytest_addoption(parser):
    parser.addoption('--rewrite', action='store_true',
                     help='write the traces of neo/tests/conversations anew')
    parser.addoption('--quick', action='store_true',
                     help='run the tests of `make test`: those that need only Python')
    parser.addoption('--gate', action='store_true',
                     help='run the tests of .ci/run: leave out those of `make release-check`')
    parser.addoption('--after-quick', action='store_true',
                     help='leave out the tests that have passed in the last run with --quick')
    parser.addoption('--after-gate', action='store_true',
                     help='leave out those too that have passed in the last run with --gate,'
                          ' unless they are marked `sampled`')


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config):
    config.pluginmanager.register(Selection(config))
    if config.option.basetemp is None:
        # pytest's own choice would stay after a successful run.
        config.option.basetemp = config.stash[TEMPORARY] = tempfile.mkdtemp(prefix='neo-tests-')
    if hasattr(config, 'workerinput'):
        former.shared_directory = Path(config.option.basetemp).parent


def pytest_sessionfinish(session):
    if TEMPORARY in session.config.stash and not session.testsfailed:
        shutil.rmtree(session.config.stash[TEMPORARY], ignore_errors=True)


@pytest.hookimpl(tryfirst=True)
def pytest_runtestloop():
    forkserver.base_environment = dict(os.environ)


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    """Let each worker begin with other directories, so that they share the work of compiling."""
    report = yield
    worker = getattr(collector.config, 'workerinput', None)
    if worker and report.passed and collector.path == Path(__file__).parent:
        number = int(worker['workerid'].removeprefix('gw'))
        first = len(report.result) * number // worker['workercount'] % len(report.result)
        report.result = report.result[first:] + report.result[:first]
    return report


def pytest_collection_modifyitems(config, items):
    """All workers must have the same order.  A single process keeps that of its arguments."""
    if hasattr(config, 'workerinput'):
        items.sort(key=lambda item: item.path)


def pytest_collection_finish():
    """What is loaded by now stays: the garbage collector does not look at it again."""
    gc.collect()
    gc.freeze()


def pytest_runtest_teardown():
    """Hypothesis leaves a callback in the garbage collector, which would swallow the interrupts of
    later tests.  Only its deadlines need that, and they are off."""
    gc.callbacks[:] = [callback for callback in gc.callbacks
                       if not callback.__module__.startswith('hypothesis')]


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport():
    report = yield
    if report.failed and (words := daemons.last_words()):
        report.sections.append(('what daemons have logged last', words))
    return report


@pytest.fixture(scope='module', autouse=True)
def no_connections_of_others():
    """Those that another module has left open, with a storage that is closed by now, would take
    part in the transactions of this one until they are collected."""
    transaction.manager.clearSynchs()


@pytest.fixture(scope='session')
def mariadb():
    """A function that gives the server of this process, which has these options."""
    return databases.server
