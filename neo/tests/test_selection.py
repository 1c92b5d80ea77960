"""Each test runs in `make test` or in `make test-all`, and no skip passes for a success."""
import os
import subprocess
import sys

import pytest

from .forkserver import ROOT

pytestmark = pytest.mark.long

TESTS = '''
import pytest
from neo.tests.needs import CLUSTER, need

def test_plain(): pass
def test_program(): need('a program')
def test_missing(): need('a server', present=False)
def test_cluster(): need(CLUSTER)

@pytest.mark.essential
def test_essential(): need(CLUSTER)

@pytest.mark.long
def test_long(): pass
'''
SLOW_TESTS = '''
import pytest
from neo.tests.needs import RELEASE_CHECK, need

@pytest.mark.release
def test_release(): pass

def test_store(): need(RELEASE_CHECK)
'''


@pytest.fixture
def run(tmp_path):
    (tmp_path / 'test_some.py').write_text(TESTS)

    def run(*arguments, ci=''):
        command = [sys.executable, '-m', 'pytest', '-q', '-rpfE', '-p', 'neo.tests.conftest']
        environment = {**os.environ, 'CI': ci, 'PYTHONPATH': str(ROOT)}
        done = subprocess.run([*command, *arguments], cwd=tmp_path, env=environment, text=True,
                              stdout=subprocess.PIPE)
        return done.returncode, done.stdout
    return run


def named(outcome, output):
    return {line.split()[1].rpartition('test_')[2] for line in output.splitlines()
            if line.startswith(outcome + ' ')}


@pytest.mark.release
def test_the_second_run_has_the_rest(run):
    status, output = run('--quick', '-n1')
    assert (status, named('PASSED', output)) == (0, {'plain', 'essential'})
    assert '4 deselected' in output and 'skipped' not in output

    status, output = run('--after-quick')
    assert (status, named('PASSED', output)) == (0, {'program', 'cluster', 'long'})
    assert output.splitlines()[-1].startswith('SKIPPED: 1 in test_some.py (needs a server')

    status, output = run(ci='true')
    assert (status, named('FAILED', output)) == (1, {'missing'})


@pytest.mark.release
def test_the_gate_leaves_out_only_what_belongs_to_the_release_check(run, tmp_path):
    (tmp_path / 'test_slow.py').write_text(SLOW_TESTS)
    _, output = run('--gate', ci='true')
    assert named('PASSED', output) == {'plain', 'program', 'cluster', 'essential', 'long'}
    assert named('FAILED', output) == {'missing'}

    status, output = run('test_slow.py')
    assert (status, named('PASSED', output)) == (0, {'release', 'store'})


@pytest.mark.release
def test_the_release_check_repeats_only_the_sampled_tests_of_the_gate(run, tmp_path):
    (tmp_path / 'test_slow.py').write_text(SLOW_TESTS)
    sampled = 'import pytest\n@pytest.mark.sampled\ndef test_few(): pass'
    (tmp_path / 'test_few.py').write_text(sampled)
    run('--quick')
    run('--gate', '--after-quick')
    for _ in range(2):          # a part's own results must not replace those of the gate
        assert named('PASSED', run('--after-gate')[1]) == {'few', 'release', 'store'}


@pytest.mark.release
def test_a_layer_of_clusters_has_only_its_essential_tests_in_a_quick_run(run, tmp_path):
    layer = tmp_path / 'process'
    layer.mkdir()
    (tmp_path / 'test_some.py').rename(layer / 'test_some.py')
    (layer / 'test_other.py').write_text('def test_other(): pass')
    assert named('PASSED', run('--quick')[1]) == {'essential'}
    assert {'plain', 'other'} <= named('PASSED', run('--after-quick')[1])


@pytest.mark.release
def test_a_quick_run_refuses_to_lose_tests(run, tmp_path):
    essential = 'import pytest\n@pytest.mark.essential\ndef test_it():\n    import boto3\n'
    (tmp_path / 'test_late.py').write_text(essential + 'def test_skip(): pytest.skip("no")')
    (tmp_path / 'test_early.py').write_text('import boto3\n' + essential)
    (tmp_path / 'test_other.py').write_text('import boto3')
    status, output = run('--quick', '--continue-on-collection-errors')
    assert (status, named('FAILED', output)) == (1, {'it', 'skip'})
    assert named('ERROR', output) == {'early.py'}
