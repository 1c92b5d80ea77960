"""Alerts reach people."""
from argparse import Namespace
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from queue import SimpleQueue
from string import Template
from threading import Thread

import pytest

from ...admin.alert_timing import Alert
from ...protocol.types import Delivery
from ...scripts.daemon.alert_channels import (CAUSE, Failed, Sender, by_command, deliver,
                                              destination)
from ..daemons import wait_for
from ..needs import need_program
from ..pages import DOCS
from ..rehearsal.manual import Manual

TEXT = 'test: WARNING: S2 is down\n\nNow: S2 is down\nStart S2 again.\n'


def test_by_a_command(tmp_path: Path) -> None:
    by_command('echo "$NEO_ALERT" > %s/first; cat > %s/all' % (tmp_path, tmp_path))(TEXT)
    assert (tmp_path / 'first').read_text() == 'test: WARNING: S2 is down\n'
    assert (tmp_path / 'all').read_text() == TEXT
    by_command('true')(TEXT * 100000)               # it reads nothing
    by_command(r"printf '\377'")(TEXT)              # it says what is no UTF-8
    with pytest.raises(Failed,
                       match='^/bin/sh exited with status 3: no way$'):    # commands have secrets
        by_command('echo no way >&2; exit 3')(TEXT)


@pytest.mark.parametrize('command, has_quotes', [
    (r'"true -d \"$NEO_ALERT\" https://chat.invalid/%s"', True),
    ('"true" https://chat.invalid/hook?room=1&access-token=%s; wait; false', False),
    ('"sh" -c "echo %s >&2; exit 1"', False)])
def test_a_failure_hides_the_tokens_of_the_command(command: str, has_quotes: bool) -> None:
    with pytest.raises(Failed) as failure:
        by_command(command % ('hush' * 4))(TEXT)
    assert '***' in str(failure.value) and 'hush' not in str(failure.value)
    assert ('has quotes' in str(failure.value)) == has_quotes


def test_only_an_alert_that_arrived_counts_as_delivered() -> None:
    log: SimpleQueue[str] = SimpleQueue()
    sender = Sender('command', by_command('grep -q WARNING'), lambda level, text: log.put(text))
    assert sender.send(TEXT).wait(20)
    delivered = sender.send('refused')
    assert 'trying again' in log.get(timeout=20) and not delivered.is_set()


@pytest.mark.parametrize('email, is_shared', [
    (None, True), ('ops@example.com', True), ('root', False),
    ('ops@example.com, root@localhost', False)])
def test_a_local_mailbox_is_not_shared_by_machines(email: str | None, is_shared: bool) -> None:
    options = Namespace(alert_command='page', alert_email=email, backup_max_age=None)
    assert (destination(options, 'db1') == destination(options, 'db2')) == is_shared


def test_the_next_alert_is_sent_after_the_last_retry(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr('neo.scripts.daemon.alert_channels.PAUSES', (0.0,))
    log: list[str] = []
    sender = Sender('command', by_command('grep -q WARNING'), lambda level, text: log.append(text))
    refused = sender.send('refused')
    assert sender.send(TEXT).wait(20) and not refused.is_set()
    assert ['trying again' in line for line in log] == [True, False]


def result_of_test(sender: Sender, text: str) -> Delivery:
    delivery = sender.test(text)
    wait_for(lambda: delivery().has_ended, 'the end of the test')
    return delivery()


def test_a_test_passes_an_alert_that_awaits_its_retry() -> None:
    sender = Sender('command', by_command('grep -q WARNING'), lambda level, text: None)
    refused = sender.send('refused')
    assert wait_for(lambda: sender.failure, 'the failure') == '/bin/sh exited with status 1'
    assert result_of_test(sender, TEXT) == Delivery('command', True, '')
    assert not sender.failure and not refused.is_set()


def test_a_later_alert_ends_a_failure() -> None:
    command = 'grep -q WARNING || { seq 10000; echo the reason; exit 1; } >&2'
    sender = Sender('command', by_command(command), lambda level, text: None)
    failure = result_of_test(sender, 'refused').failure
    assert failure == sender.failure and failure.endswith('10000 the reason')
    assert len(failure) < CAUSE + 10
    assert sender.send(TEXT).wait(20) and not sender.failure


def test_an_alert_is_not_delivered_while_a_channel_lacks_it() -> None:
    broken, working = [Sender('command', by_command(command), lambda level, text: None)
                       for command in ('false', 'true')]
    is_delivered = deliver([broken, working], Alert(TEXT, []))
    assert working.send('later').wait(20)
    wait_for(lambda: broken.failure, 'the failure')
    assert not is_delivered()


def test_only_working_channels_report_a_failing_one_and_only_once(tmp_path: Path) -> None:
    log: SimpleQueue[str] = SimpleQueue()
    broken, working = [
        Sender('command', by_command('tee -a %s | grep -q %s' % (tmp_path / name, accepted)),
               lambda level, text: log.put(text))
        for name, accepted in [('broken', 'real'), ('working', 'notice')]]
    assert not deliver([broken], Alert('first\n', [], is_about_alerts=True))()
    assert 'trying again' not in log.get(timeout=20) and broken.failure
    wait_for(deliver([broken, working], Alert('notice\n', [], is_about_alerts=True)), 'the notice')
    assert broken.send('real\n').wait(20)
    assert (tmp_path / 'broken').read_text() == 'first\nreal\n'


def test_the_command_of_the_manual() -> None:
    need_program('curl')
    yaml = pytest.importorskip('yaml')
    received = []

    class Chat(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append(self.rfile.read(int(self.headers['Content-Length'])))
            self.send_response(200 if len(received) == 1 else 403)
            self.end_headers()
    manual = Manual(lambda name: (DOCS.parent / name).read_text())
    block = yaml.safe_load(manual.listing('monitoring', 'Send alerts to a chat or pager', 'yaml'))
    command = Template(block['environment']['NEO_ALERT_COMMAND']).substitute()  # as Docker does
    assert 'https://chat.example.com/' in command
    with HTTPServer(('127.0.0.1', 0), Chat) as chat:
        url = '--noproxy 127.0.0.1 http://127.0.0.1:%d/' % chat.server_port
        channel = by_command(command.replace('https://chat.example.com/', url))
        Thread(target=chat.serve_forever).start()
        try:
            channel(TEXT)
            with pytest.raises(Failed, match='403'):
                channel(TEXT)
        finally:
            chat.shutdown()
    assert received[0] == b'test: WARNING: S2 is down'
