"""tools/mutate: its list is kept, and it tells what is noticed from what is not."""
import json
import shutil
import subprocess
import sys
from pathlib import Path

MUTATE = Path(__file__).resolve().parents[3] / 'tools' / 'mutate'
BUG = 'balance-feeding-goes-early'


def mutate(*arguments, tool=MUTATE):
    """`(exit code, all that was printed)`"""
    done = subprocess.run([sys.executable, tool, *arguments], stdout=subprocess.PIPE,
                          stderr=subprocess.STDOUT, text=True, timeout=100)
    return done.returncode, done.stdout


def test_what_is_to_be_changed_is_there():
    """Once each.  If this fails, tools/mutants.toml has to say anew what that line would be like
    with a bug in it; where there is no such line any more, another bug takes its place."""
    code, printed = mutate('--list')
    assert code == 0, printed
    assert len(printed.splitlines()) >= 40


def test_one_is_noticed_by_some_tests_and_not_by_others(tmp_path):
    results = tmp_path / 'results'
    for units, noticed in (('protocol/test_doc.py', False), ('cluster/test_balance.py', True)):
        code, printed = mutate('--only', BUG, '--seeds', '0', '--units', 'neo/tests/' + units,
                               '--resume', results)
        assert code == (not noticed), printed
        kept = json.loads(results.read_text())[BUG]
        assert (kept['noticed'] or '').startswith('neo/tests/' + units) == noticed
        assert (BUG in printed) and ('NOT NOTICED' in printed) != noticed


# -- --conditions ---------------------------------------------------------------------------------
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


def project(root, tests=TESTS, module=MODULE):
    """A checkout with one module.  Returns a function that runs its copy of the tool."""
    (root / 'tools').mkdir()
    for name in 'mutate', 'mutate_conditions.py':
        shutil.copy(MUTATE.with_name(name), root / 'tools')
    (root / 'tools' / 'mutants.toml').write_text('mutant = []')
    (root / 'tools' / 'conditions.toml').write_text(
        "[[module]]\nfile = 'rules.py'\ntests = ['test_rules.py']\n"
        "harmless = {'careful: not safe -> False' = 'it is always safe'}")
    (root / 'rules.py').write_text(module)
    (root / 'test_rules.py').write_text(tests)
    return lambda: mutate('--resume', root / 'known', '--conditions', tool=root / 'tools/mutate')


def test_the_listed_modules_and_their_tests_exist():
    code, printed = mutate('--list', '--conditions')
    assert code == 0, printed


def test_a_condition_survives_until_it_has_a_test(tmp_path):
    """Mutants that loop forever or end the process count as noticed."""
    run = project(tmp_path)
    code, printed = run()
    assert code == 1 and 'rules.py:5: expired: not pinned -> True  (NOT REACHED)' in printed
    assert 'rules.py: 9 mutants: 7 noticed, 1 harmless, 1 survived' in printed
    # Only the survivor is run again: this test would notice none of the others.
    (tmp_path / 'test_rules.py').write_text(
        'from rules import expired\ndef test_rules(): assert not expired(8, True)')
    code, printed = run()
    assert code == 0 and '9 mutants: 8 noticed, 1 harmless, 0 survived' in printed
    assert (tmp_path / 'rules.py').read_text() == MODULE


def survivors(root: Path, module: str, test: str) -> list[str]:
    code, printed = project(root, 'from rules import *\ndef test_rules(): ' + test, module)()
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
    code, printed = mutate('--match', 'age >= 7', '--conditions', tool=tmp_path / 'tools/mutate')
    assert code == 0 and '1 mutants: 1 noticed' in printed and 'any more' not in printed


def test_no_mutant_is_judged_by_tests_that_fail_anyway(tmp_path):
    code, printed = project(tmp_path, TESTS + '    assert False')()
    assert code == 2 and 'test_rules fails without a mutant' in printed
