"""tools/mutate tells what is noticed from what is not."""
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.release

TOOLS = Path(__file__).resolve().parents[3] / 'tools'

MODULE = '''
import os

def expired(age, pinned):
    if age > 7 and not pinned:
        return True
    return False

def count(n):
    while True:
        n -= 1
        if n < 0:
            return n

def careful(safe):
    if not safe:
        return os._exit(0)
'''
TESTS = '''
from rules import careful, count, expired

def test_rules():
    assert expired(8, False) and not expired(7, False)
    assert count(3) == -1
    careful(True)
'''


def project(root: Path, tests: str = TESTS, module: str = MODULE) -> None:
    """Write a checkout with one module and a copy of the tool."""
    (root / 'tools').mkdir()
    for name in 'mutate', 'mutate_conditions.py':
        shutil.copy(TOOLS / name, root / 'tools')
    (root / 'tools' / 'mutants.toml').write_text('mutant = []')
    (root / 'tools' / 'conditions.toml').write_text(
        "[[module]]\nfile = 'rules.py'\ntests = ['test_rules.py']\n"
        "harmless = {'careful: not safe -> False' = 'it is always safe'}")
    (root / 'rules.py').write_text(module)
    (root / 'test_rules.py').write_text(tests)


def mutate(root: Path, *arguments: str) -> tuple[int, str]:
    """Run the project's copy of the tool.  Return its exit status and its output."""
    # Loading the other plugins would take most of the time.
    plugins = {'PYTEST_DISABLE_PLUGIN_AUTOLOAD': '1', 'PYTEST_PLUGINS': 'pytest_timeout'}
    done = subprocess.run([sys.executable, 'tools/mutate', '--resume', 'known', *arguments],
                          cwd=root, env=os.environ | plugins, stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=100)
    return done.returncode, done.stdout


PATCHES = '''mutant = [
    {name = 'gone', file = 'rules.py', why = '', old = 'age > 30', new = 'age > 31'},
    {name = 'moved', file = 'former.py', why = '', old = 'age > 7', new = 'age > 8'},
    {name = 'late', file = 'rules.py', why = '', old = 'age > 7', new = 'age > 8'},
    {name = 'unpinned', file = 'rules.py', why = '', old = 'not pinned', new = 'True'}]
'''


def test_stale_patches_are_reported_and_the_others_are_judged(tmp_path: Path) -> None:
    project(tmp_path)
    (tmp_path / 'tools' / 'mutants.toml').write_text(PATCHES)
    options = '--seeds', '0', '--units', 'test_rules.py'
    code, printed = mutate(tmp_path, *options)
    assert code == 1, printed
    gone, moved, late, unpinned, summary = [' '.join(line.split()) for line in printed.splitlines()]
    assert gone == 'gone STALE: rules.py has the old text 0 times'
    assert moved == 'moved STALE: there is no former.py'
    assert late.endswith('test_rules.py::test_rules') and unpinned.endswith('NOT NOTICED')
    assert summary == '2 bugs: 1 noticed by units, 0 by seeds, 1 by nothing; 2 stale, not run'
    assert json.loads((tmp_path / 'known').read_text()).keys() == {'unchanged', 'late', 'unpinned'}
    assert mutate(tmp_path, *options, '--only', 'late')[0] == 0
    assert mutate(tmp_path, *options, '--only', 'gone')[0] == 1


def test_a_condition_survives_until_it_has_a_test(tmp_path):
    """Mutants that loop forever or end the process count as noticed."""
    project(tmp_path)
    code, printed = mutate(tmp_path, '--conditions')
    assert code == 1 and 'rules.py:5: expired: not pinned -> True  (NOT REACHED)' in printed
    assert 'rules.py: 9 mutants: 7 noticed, 1 harmless, 1 survived' in printed
    # Only the survivor is run again: this test would notice none of the others.
    (tmp_path / 'test_rules.py').write_text(
        'from rules import expired\ndef test_rules(): assert not expired(8, True)')
    code, printed = mutate(tmp_path, '--conditions')
    assert code == 0 and '9 mutants: 8 noticed, 1 harmless, 0 survived' in printed
    assert (tmp_path / 'rules.py').read_text() == MODULE


def survivors(root: Path, module: str, test: str) -> list[str]:
    project(root, 'from rules import *\ndef test_rules(): ' + test, module)
    code, printed = mutate(root, '--conditions')
    assert code == 1, printed
    return [line.split(': ', 1)[1] for line in printed.splitlines() if '(NOT ' in line]


BOUNDARIES = '''
def fits(values):
    return 0 <= values.pop() < 9 == values.pop()

def is_large(size):
    return size >= 5
'''


def test_each_boundary_of_a_chain_needs_a_test(tmp_path: Path) -> None:
    """`pop` fails if an operand is evaluated twice, or after the chain is decided."""
    test = 'is_large(5); assert fits([9, 0]) and is_large(6) and not (fits([10]) or is_large(4))'
    assert survivors(tmp_path, BOUNDARIES, test) == [
        'fits: 0 <= values.pop() < 9 == values.pop() -> 0 <= values.pop() <= 9 == values.pop()'
        '  (NOT REACHED)',
        'is_large: size >= 5 -> size > 5  (NOT NOTICED)']


QUANTIFIERS = '''
def is_intact(copies):
    return all(copies)

def is_lost(copies):
    if any(1 / copy for copy in copies):
        return False
    return True
'''


def test_all_and_any_need_a_test_that_tells_them_apart(tmp_path: Path) -> None:
    """The division fails if an item is evaluated after the result is decided."""
    test = 'assert is_intact([1]) and not is_intact([0]) and is_lost([]) and not is_lost([1, 0])'
    assert survivors(tmp_path, QUANTIFIERS, test) == [
        'is_intact: all(copies) -> any  (NOT NOTICED)']


CALLS = '''
def save(done, log):
    log('saving')
    done.append(1)
    done.sort()
    done.sort()
    yield from range(2)

def unused(done):
    done.clear()
'''


def test_each_call_needs_a_test_unless_it_logs(tmp_path: Path) -> None:
    assert survivors(tmp_path, CALLS, 'list(save(done := [], print)); assert done') == [
        'save: done.sort() -> dropped  (NOT NOTICED)',
        'save: done.sort() -> dropped #2  (NOT NOTICED)',
        'save: yield from range(2) -> dropped  (NOT NOTICED)',
        'unused: done.clear() -> dropped  (NOT REACHED)']


def test_mutants_are_chosen_by_name(tmp_path: Path) -> None:
    project(tmp_path)
    code, printed = mutate(tmp_path, '--match', 'age >= 7', '--conditions')
    assert code == 0 and '1 mutants: 1 noticed' in printed and 'any more' not in printed


def test_an_unlisted_module_gets_the_tests_of_its_package_or_those_named(tmp_path: Path) -> None:
    project(tmp_path, 'def test_nothing(): pass')
    package = tmp_path / 'neo' / 'toy'
    tests = tmp_path / 'neo' / 'tests' / 'toy'
    package.mkdir(parents=True)
    tests.mkdir(parents=True)
    (tmp_path / 'neo' / '__init__.py').touch()
    (package / 'rules.py').write_text(MODULE)
    (tests / 'test_toy.py').write_text(TESTS.replace('from rules', 'from neo.toy.rules'))
    options = '--match', 'age >= 7', '--conditions', 'neo/toy/rules.py'
    code, printed = mutate(tmp_path, *options)
    assert code == 0 and '1 mutants: 1 noticed' in printed
    code, printed = mutate(tmp_path, *options, '--units', 'test_rules.py')
    assert code == 1 and 'NOT REACHED' in printed


def test_no_mutant_is_judged_by_tests_that_fail_anyway(tmp_path):
    project(tmp_path, TESTS + '    assert False')
    code, printed = mutate(tmp_path, '--conditions')
    assert code == 2 and 'test_rules fails without a mutant' in printed


def test_the_listed_modules_and_their_tests_exist():
    subprocess.run([sys.executable, TOOLS / 'mutate', '--list', '--conditions'], check=True)
