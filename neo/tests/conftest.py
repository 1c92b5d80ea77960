"""What holds for every test."""
import gc
import os
import signal
import sys
from collections import defaultdict

import pytest
import transaction
from hypothesis import settings

from . import daemons, databases
from .servers.seaweedfs import isolate_aws

# How long an example takes depends on what else this machine does.
settings.register_profile('neo', deadline=None)
settings.load_profile('neo')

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

# Each takes a minute or more.  They come first, so that at the end nobody waits for one of them.
LONG = {'test_seeds.py', 'test_plants.py', 'test_zeo.py', 'test_neomigrate.py',
        'test_random.py', 'test_suites.py', 'test_disturbed.py', 'test_neosimple.py',
        'test_daemons.py', 'test_restart.py', 'test_stress.py'}


def pytest_addoption(parser):
    parser.addoption('--rewrite', action='store_true',
                     help='write the traces of neo/tests/conversations anew')


def pytest_collection_modifyitems(items):
    items.sort(key=lambda item: item.path.name not in LONG)


def pytest_collection_finish():
    """What is loaded by now stays: the garbage collector does not look at it again."""
    gc.collect()
    gc.freeze()


def _fail_if_skipped(report, what):
    # An expected failure is reported as skipped too: that one is meant.
    if os.environ.get('CI') == 'true' and report.skipped and not hasattr(report, 'wasxfail'):
        reason = report.longrepr[2] if isinstance(report.longrepr, tuple) else report.longrepr
        report.outcome = 'failed'
        report.longrepr = '%s was skipped, which CI does not allow: %s' % (what, reason)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    _fail_if_skipped(report, item.nodeid)
    if report.failed and (words := daemons.last_words()):
        report.sections.append(('what daemons have logged last', words))
    return report


@pytest.hookimpl(wrapper=True)
def pytest_make_collect_report(collector):
    report = yield
    _fail_if_skipped(report, collector.nodeid)
    return report


def pytest_unconfigure(config):
    """End the output with the tests that were skipped.  Each reason says what they need."""
    terminal = config.pluginmanager.get_plugin('terminalreporter')
    if terminal is None or hasattr(config, 'workerinput'):
        return
    files = defaultdict(list)
    for report in terminal.stats.get('skipped', ()):
        reason = ' '.join(report.longrepr[2].removeprefix('Skipped: ').split())
        files[reason].append(os.path.basename(report.fspath))
    if files:
        terminal.write_line('SKIPPED: ' + '; '.join(
            '%d in %s (%s)' % (len(names), ', '.join(sorted(set(names))), reason)
            for reason, names in files.items()), yellow=True)


@pytest.fixture(scope='module', autouse=True)
def no_connections_of_others():
    """Those that another module has left open, with a storage that is closed by now, would take
    part in the transactions of this one until they are collected."""
    transaction.manager.clearSynchs()


@pytest.fixture(scope='session')
def mariadb():
    """A function that gives the server of this process, which has these options."""
    return databases.server
