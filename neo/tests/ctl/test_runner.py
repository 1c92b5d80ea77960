"""The runner and its use of the guard, with a real master and admin node in steps."""
# ruff: noqa: F811
import json
import re
from argparse import Namespace
from pathlib import Path
from pkgutil import resolve_name

import pytest

from neo.procedures.confirmation import Declined
from neo.procedures.consent import confirm, confirm_minutes
from neo.procedures.runner import Entry, run
from neo.protocol.packets import DescribeCluster
from neo.protocol.limits import WAIT_TIMEOUT
from neo.runtime.ask import TIMEOUT
from neo.scripts import neoctl_table
from neo.scripts.neoctl import shared_parser

from ..advice.following import Stepped, _Admins
from ..advice.written import Written
from ..master.test_finalize import settled
from ..scripts.test_guard import terminal  # noqa: F401


@pytest.fixture
def neoctl(terminal):
    desk = settled()
    return Stepped(desk.talk, desk.storages)


def run_entry(typed, admins=None, **entry):
    options = shared_parser().parse_args(typed.split())
    options.entry = Entry('test', '', action=lambda call: None, **entry)
    assert run(options, admins) == 0
    return options


def test_each_lazy_step_exists():
    names = re.findall(r"lazy\('([^']*)'\)", Path(neoctl_table.__file__).read_text())
    assert names and all(callable(resolve_name('neo.procedures.' + name)) for name in names)


def test_a_destructive_command_needs_a_survey():
    Entry('uninstall', '', destroys='all', needs='nothing')
    with pytest.raises(TypeError):
        Entry('erase', '', destroys='all')


@pytest.mark.parametrize('needs', ['settings', 'nothing'])
def test_local_commands(needs, monkeypatch, capsys):
    monkeypatch.setenv('NEO_ADMINS', 'x')
    run_entry('stop', needs=needs)
    assert ('NEO_ADMINS' in capsys.readouterr().err) == (needs == 'settings')


@pytest.mark.parametrize('typed, limits', [
    ('stop', (TIMEOUT, WAIT_TIMEOUT)), ('stop -t 7', (7, 7))])
def test_time_limits(typed, limits):
    options = run_entry(typed, lambda *_: None)
    assert (options.timeout, options.wait_timeout) == limits


def test_every_change_requires_the_masters(tmp_path):
    file, required = tmp_path / 'conf', []
    file.write_text('[DEFAULT]\nmasters = db1:10000\n[admin]\n')
    for entry in {'read_only': True}, {}, {'destroys': 'all', 'survey': lambda call: []}:
        run_entry('-f %s finalize' % file, lambda *given: required.append(given[-2:]), **entry)
    assert [(masters and masters.text, destroys) for masters, destroys in required] == [
        (None, False), ('db1:10000', False), ('db1:10000', True)]


def test_a_dry_run_shows_the_loss_or_the_preview(neoctl, capsys):
    neoctl('set', 'pack-gc', 'false')
    for _ in range(2):
        assert neoctl('set', 'pack-gc', 'true', '-n').startswith('packs would remove')
    assert json.loads(neoctl('check', '-n', '--json')) == {'message': 'nothing would be lost'}
    for typed, preview, shown in [('-n', None, 'nothing would be lost\n'),
                                  ('-n', lambda call: 'plan', 'plan\n'), ('', repr, '')]:
        run_entry('finalize ' + typed, lambda *_: None, destroys='all', survey=lambda call: [],
                  preview=preview)
        assert capsys.readouterr().out == shown


def test_nodes_are_looked_up(neoctl):
    assert 'there is no node nobody' in neoctl.refused('kill', 'nobody')
    assert 'there is no node nobody' in neoctl.refused('drop', 'nobody')
    assert 'there is no master M9' in neoctl.refused('drop', 'M9')


def test_a_master_is_not_dropped_like_a_storage():
    assert '"warnings": [' in Written(masters=3).neoctl('drop', 'M3', '-n', '--json')


def test_the_action_follows_only_consent(neoctl, terminal):
    before = neoctl.ask(DescribeCluster()).table
    for answer, status in ('no\n', 1), ('yes\n', 0):
        assert neoctl.ask(DescribeCluster()).table == before
        assert neoctl.run('finalize', terminal=terminal(answer)).status == status
    assert neoctl.ask(DescribeCluster()).table != before


@pytest.mark.parametrize('flag, loss, unasked, is_terminal, is_guarded', [
    ('', 'all', 'count down', False, True), ('', '', 'count down', False, False),
    ('-y', 'all', 'count down', True, False), ('-n', 'all', 'count down', True, False),
    ('', 'all', 'proceed', False, False), ('', 'all', 'proceed', True, True)])
def test_what_is_guarded(neoctl, terminal, flag, loss, unasked, is_terminal, is_guarded):
    screen = terminal('') if is_terminal else terminal('', ['stderr'])
    admins = _Admins(neoctl, 60)
    until = admins.until
    options = Namespace(yes=flag == '-y', dry_run=flag == '-n')
    assert confirm(options, admins, lambda _: loss, None, unasked) == is_guarded
    assert ('Hosts: ' in screen.getvalue()) == is_guarded
    assert admins.until > until or not is_guarded


def test_consent_is_for_one_cluster(neoctl):
    def confirmed(loss, *descriptions):
        def ask(request):
            return next(answers)
        answers, ask.until = iter(descriptions), None
        return confirm(Namespace(yes=False, dry_run=False), ask, lambda _: loss)
    one, other, starting = [neoctl.ask(DescribeCluster()) for _ in range(3)]
    other.cluster_id, starting.table = b'x' * 16, None
    assert confirmed('all', one, starting) and confirmed('all', starting, one)
    assert not confirmed('', one, other)
    with pytest.raises(Declined):
        confirmed('all', one, other)


def test_minutes_that_may_be_months(neoctl, terminal):
    typed = 'set', 'blob-grace', '6m'
    confirm_minutes(shared_parser().parse_args(typed))      # without a terminal
    status, said = neoctl.run(*typed, terminal=terminal('no\n'))
    assert status == 1 and 'not months' in said and 'nothing was changed' in said
    for answer, *flags in ['yes\n'], ['no\n', '-y'], ['no\n', '-n']:
        terminal(answer)
        confirm_minutes(shared_parser().parse_args([*typed, *flags]))
