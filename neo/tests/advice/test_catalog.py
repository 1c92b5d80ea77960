import pytest

from . import advised
from .catalog import PACKAGE, not_advice, problems


def test_all_advice_is_followed_by_a_test():
    assert list(problems(PACKAGE, not_advice())) == []


def test_new_or_changed_advice_needs_a_test(tmp_path):
    product, test = tmp_path / 'health.py', tmp_path / 'tests' / 'test_health.py'
    test.parent.mkdir()
    test.write_text("advised(message, 'run `neoctl add %s`')")
    product.write_text("ADVICE = 'run `neoctl add %s`'")
    assert not list(problems(tmp_path, []))
    product.write_text("ADVICE = 'run `neoctl add %s`, then `neoctl tweak`'")
    new, = problems(tmp_path, [])
    assert new.startswith('no test follows health.py')
    product.write_text("ADVICE = 'run `neoctl drop %s`'")
    stale, new = problems(tmp_path, [])
    assert stale.endswith('is in 0 messages') and 'neoctl drop' in new


def test_the_command_comes_from_the_message():
    assert advised('Run `neoctl add S1 S2`.', '`neoctl add %s`') == ['add', 'S1', 'S2']
    assert advised('Or: neoctl kill C3, then', 'Or: neoctl kill %s') == ['kill', 'C3']
    assert advised('neoctl check 7:STORAGE', 'neoctl check %d:STORAGE', STORAGE='S2') == [
        'check', '7:S2']
    with pytest.raises(AssertionError, match='is not advised'):
        advised('To go on: neoctl start --force', 'neoctl start')
