"""Alert mail, against a real SMTP server on loopback."""
import ssl
from datetime import datetime, timezone
from email import message_from_bytes, policy
from pathlib import Path
from typing import Any

import pytest

from ...configuration.certificates import init, issue
from ...configuration.options import ADMIN, UsageError, read
from ...scripts.daemon import alert_channels
from ..mail_server import PASSWORD, Mailbox, server

TEXT = 'test: WARNING: S2 is down\n\nNow: S2 is down\nStart Zürich (S2) again.\n'
# The server cannot see that a connection had TLS from the start, and warns of its own attribute.
pytestmark = pytest.mark.filterwarnings('ignore:Requiring AUTH', 'ignore:Session.login_data')


@pytest.fixture
def tls(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ssl.SSLContext:
    """The server's context.  The current directory has `ca.crt` and `password`."""
    monkeypatch.chdir(tmp_path)
    now = datetime.now(timezone.utc)
    init(tmp_path, 10, False, now)
    issue(tmp_path, 'mail', 'node', ['127.0.0.1'], 10, False, now)
    (tmp_path / 'password').write_text(PASSWORD + '\n')
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain('mail.crt', 'mail.key')
    return context


def configured(arguments: str) -> Any:
    options = read(ADMIN, '', ['-c', 'test', *arguments.split()])
    alert_channels.check(options)
    return options


def send(mailbox: Mailbox, arguments: str = '', to: str = 'night@example.com',
         host: str = '127.0.0.1') -> list[str]:
    """Return what was logged."""
    log: list[str] = []
    options = configured('--alert-email %s --smtp %s:%d %s' % (to, host, mailbox.port, arguments))
    alert_channels.by_mail(options, lambda level, message: log.append(message))(TEXT)
    return log


LOGIN = '--smtp-user neo --smtp-password-file password '


def test_the_message() -> None:
    with server() as mailbox:
        assert send(mailbox) == send(mailbox, '--alert-from db@example.com') == []
    first, second = [message_from_bytes(it.content, policy=policy.default)
                     for it in mailbox.envelopes]
    assert first['To'] == 'night@example.com' and first['Subject'] == 'test: WARNING: S2 is down'
    assert first.get_content().splitlines() == TEXT.splitlines()[2:]
    assert mailbox.envelopes[0].content.isascii()       # not every server takes 8 bits
    assert first['From'].startswith('neo@') and first['Date'] and first['Message-ID']
    assert second['From'] == mailbox.envelopes[1].mail_from == 'db@example.com'
    assert second['Message-ID'].endswith('@example.com>')


def test_refused_recipients_are_named() -> None:
    with server() as mailbox:
        said, = send(mailbox, to='gone@example.com,night@example.com')
        assert 'gone@example.com (550 no such user)' in said and 'night' not in said
        with pytest.raises(alert_channels.Failed, match=r'gone@example.com \(550 no such user\)'):
            send(mailbox, to='gone@example.com')
    assert [it.rcpt_tos for it in mailbox.envelopes] == [['night@example.com']]


def test_starttls_and_login(tls: ssl.SSLContext) -> None:
    with server(tls_context=tls, require_starttls=True, auth_required=True) as mailbox:
        send(mailbox, LOGIN + '--smtp-ca ca.crt')
        Path('password').write_text('wrong')
        with pytest.raises(alert_channels.Failed, match='535'):
            send(mailbox, LOGIN + '--smtp-ca ca.crt')
        with pytest.raises(alert_channels.Failed, match='530 Must issue a STARTTLS'):
            send(mailbox)
    assert len(mailbox.envelopes) == 1


def test_tls_from_the_start(tls: ssl.SSLContext) -> None:
    with server(tls, auth_required=True, auth_require_tls=False) as mailbox:
        send(mailbox, LOGIN + '--smtp-ca ca.crt --smtp-tls implicit')
        with pytest.raises(alert_channels.Failed, match='certificate verify failed'):
            send(mailbox, LOGIN + '--smtp-tls implicit')
    assert len(mailbox.envelopes) == len(mailbox.logins) == 1


def test_the_password_goes_to_a_verified_server_only(tls: ssl.SSLContext) -> None:
    with server(auth_require_tls=False) as plain, server(tls_context=tls) as secured:
        with pytest.raises(alert_channels.Failed, match='STARTTLS'):
            send(plain, LOGIN)
        with pytest.raises(alert_channels.Failed, match='certificate verify failed'):
            send(secured, LOGIN)
        with pytest.raises(alert_channels.Failed, match='Hostname mismatch'):
            send(secured, LOGIN + '--smtp-ca ca.crt', host='localhost')
        send(secured)           # without a login, a relay needs no valid certificate
    assert not plain.logins and not secured.logins and len(secured.envelopes) == 1


def test_without_a_mail_server() -> None:
    with server() as mailbox:
        pass
    with pytest.raises(alert_channels.Failed, match='127.0.0.1:'):
        send(mailbox)


def test_sendmail_gets_the_sender(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / 'sendmail').write_text('#!/bin/sh\n{ echo "$@"; /bin/cat; } > "$0.got"\n')
    (tmp_path / 'sendmail').chmod(0o755)
    monkeypatch.setenv('PATH', str(tmp_path))
    options = configured('--alert-email root --alert-from db@example.com')
    alert_channels.by_mail(options, print)(TEXT)
    got = (tmp_path / 'sendmail.got').read_text()
    assert got.startswith('-t -oi -f db@example.com\n') and '\nMessage-ID:' in got


@pytest.mark.parametrize('arguments, message', [
    ('--smtp-user neo', 'must be given together'), ('--smtp-password-file password',
                                                    'must be given together'),
    ('--smtp-user neo --smtp-password-file missing', 'missing: No such file'),
    ('--smtp-user neo --smtp-password-file mail.key', 'one line of ASCII'),
    ('--smtp-user jörg --smtp-password-file password', 'ASCII'),
    ('--smtp-tls starttls --smtp-ca password', '--smtp-ca: password'),
    ('--smtp-ca ca.crt', 'set NEO_SMTP_TLS'), ('--alert-from a@b,c@d', 'a single email address')])
def test_mistakes_are_reported_at_the_start(tls: Any, arguments: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        configured('--alert-email root --smtp 127.0.0.1 ' + arguments)
