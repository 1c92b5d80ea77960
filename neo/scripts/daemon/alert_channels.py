"""Delivers alerts by running a command or sending email."""
import os
import re
import shutil
import smtplib
import ssl
import subprocess
from argparse import Namespace
from collections.abc import Callable
from email import policy
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from functools import partial
from hashlib import sha256
from logging import WARNING
from queue import SimpleQueue
from socket import gethostname
from threading import Event, Thread
from time import sleep

from ...admin.alert_polling import IsDelivered, Watch
from ...admin.alert_timing import Alert
from ...admin.node import Admin
from ...cluster.addresses import readable
from ...cluster.formatting import printable
from ...configuration.options import IMPLICIT, NO_TLS, STARTTLS, UsageError
from ...protocol.types import Delivery
from ...protocol.wording import setting, several_settings
from ...saved_files import EncodingError, check_pem, decode
from ...variables import QUOTES

TIMEOUT = 60.0                 # for a command or a mail server
PAUSES = 10.0, 60.0, 600.0      # before each retry
CAUSE = 400                     # characters of a failure in the status
TOKEN = re.compile(r'[\w-]{16,}')       # in a command, such a word may be a secret
Log = Callable[[int, str], None]
# Sends a text, or raises Failed.  If only some recipients were refused, it returns which.
Channel = Callable[[str], str | None]


class Failed(Exception):
    """The alert was not sent; the message says why."""


# -- channels -------------------------------------------------------------------------------------
def by_command(command: str) -> Channel:
    """Return a channel that runs a shell command, with the text on stdin and its first line in
    NEO_ALERT."""
    def send(text: str) -> None:
        try:
            _run(['/bin/sh', '-c', command], text)
        except Failed as error:
            # The shell quotes what it cannot run, and the status page has no login.
            message = str(error)
            for token in sorted(TOKEN.findall(command), key=len, reverse=True):
                message = message.replace(token, '***')
            has_quotes = command[:1] in QUOTES and command.endswith(command[0])
            if has_quotes and 'not found' in message:
                message += '. NEO_ALERT_COMMAND has quotes around it, which an env file keeps'
            raise Failed(message) from None
    return send


def by_mail(options: Namespace, log: Log) -> Channel:
    """Return a channel that sends email, with the local `sendmail` if there is no server."""
    def send(text: str) -> str | None:
        mail = _compose(text, options.alert_from or 'neo@' + gethostname(), options.alert_email)
        if options.smtp is None:
            sender = ['-f', options.alert_from] if options.alert_from else []
            _run([sendmail() or 'sendmail', '-t', '-oi', *sender], mail.as_string())
            return None
        server = readable(options.smtp)
        try:
            refused = _submit(mail, options)
        except smtplib.SMTPRecipientsRefused as error:
            raise Failed('%s refused %s' % (server, _recipients(error.recipients))) from error
        except smtplib.SMTPResponseException as error:
            raise Failed('%s: %s' % (server, _reply(error.smtp_code, error.smtp_error))) from error
        except (OSError, UnicodeError) as error:
            raise Failed('%s: %s' % (server, error)) from error
        if not refused:
            return None
        # This is not raised, because a retry would hold up later alerts to the others.
        refusal = '%s refused %s' % (server, _recipients(refused))
        log(WARNING, 'an alert did not reach every recipient: ' + refusal)
        return refusal
    return send


def _compose(text: str, sender: str, to: str) -> EmailMessage:
    mail = EmailMessage(policy.default.clone(cte_type='7bit'))
    mail['To'], mail['From'], mail['Date'] = to, sender, formatdate()
    mail['Message-ID'] = make_msgid(domain=sender.rpartition('@')[2])
    mail['Auto-Submitted'] = 'auto-generated'           # RFC 3834: no out-of-office replies
    mail['Subject'], _, body = text.partition('\n')
    mail.set_content(body.lstrip('\n'))
    return mail


def _submit(mail: EmailMessage, options: Namespace) -> dict[str, tuple[int, bytes]]:
    """Hand the mail to the server, and return the recipients that it refused."""
    (host, port), mode = options.smtp, _tls_mode(options)
    with (smtplib.SMTP_SSL(host, port, gethostname(), timeout=TIMEOUT, context=_tls(options))
          if mode == IMPLICIT else smtplib.SMTP(host, port, gethostname(), TIMEOUT)) as connection:
        if mode == STARTTLS:
            connection.starttls(context=_tls(options))
        if options.smtp_user is not None:
            connection.login(options.smtp_user, _password(options.smtp_password_file))
        return connection.send_message(mail)


def _tls_mode(options: Namespace) -> str:
    return options.smtp_tls or (IMPLICIT if options.smtp[1] == smtplib.SMTP_SSL_PORT else
                                NO_TLS if options.smtp_user is None else STARTTLS)


def _tls(options: Namespace) -> ssl.SSLContext:
    try:
        if options.smtp_ca is None:
            return ssl.create_default_context()
        check_pem(options.smtp_ca)
        return ssl.create_default_context(cafile=options.smtp_ca)
    except EncodingError as error:
        raise Failed('--smtp-ca: %s: %s' % (options.smtp_ca, error)) from None
    except OSError as error:
        raise Failed('--smtp-ca: %s: %s' % (options.smtp_ca, error.strerror)) from None


def _password(path: str) -> str:
    """Read the file for each mail, so that a new password needs no restart."""
    try:
        with open(path, 'rb') as file:
            password = decode(file.read()).rstrip('\n')
    except EncodingError as error:
        raise Failed('--smtp-password-file: %s: %s' % (path, error)) from None
    except OSError as error:
        raise Failed('--smtp-password-file: %s: %s' % (path, error.strerror)) from None
    if not (password and password.isascii() and password.isprintable()):
        raise Failed('--smtp-password-file: %s must contain one line of ASCII' % path)
    return password


def _recipients(refused: dict[str, tuple[int, bytes]]) -> str:
    return ', '.join(['%s (%s)' % (address, _reply(*reply)) for address, reply in refused.items()])


def _reply(code: int, text: bytes | str) -> str:
    words = text.decode(errors='replace') if isinstance(text, bytes) else text
    return printable('%d %s' % (code, ' '.join(words.split())))


def sendmail() -> str | None:
    """Return the path of sendmail, which is often not in a service's PATH."""
    return shutil.which('sendmail') or shutil.which('sendmail', path='/usr/sbin:/usr/lib')


def _run(command: list[str], text: str) -> None:
    """Run the command.  Errors omit its arguments, because webhook URLs often contain secrets."""
    try:
        done = subprocess.run(command, input=text, encoding='utf-8', errors='replace',
                              capture_output=True, timeout=TIMEOUT,
                              env={**os.environ, 'NEO_ALERT': text.partition('\n')[0]})
    except OSError as error:
        raise Failed(str(error)) from error
    except subprocess.TimeoutExpired:
        raise Failed('%s did not finish within %g s' % (command[0], TIMEOUT)) from None
    if done.returncode:
        raise Failed('%s exited with status %d: %s'
                     % (command[0], done.returncode, done.stderr.strip()))


# -- startup of an admin node ---------------------------------------------------------------------
def check(options: Namespace) -> None:
    for needed, keys in [('alert-email', ('smtp', 'alert-from')),
                         ('smtp', ('smtp-tls', 'smtp-ca', 'smtp-user', 'smtp-password-file'))]:
        for key in keys:
            if key in options.given and needed not in options.given:
                raise UsageError('%s requires %s' % (setting(key), setting(needed)))
    if options.alert_email is not None and options.smtp is None and sendmail() is None:
        raise UsageError('--alert-email: there is no sendmail on this machine: name a mail server'
                         ' with ' + setting('smtp'))
    if (options.smtp_user is None) != (options.smtp_password_file is None):
        raise UsageError('%s must be given together'
                         % several_settings('smtp-user', 'smtp-password-file'))
    if options.smtp_ca is not None and _tls_mode(options) == NO_TLS:
        raise UsageError('--smtp-ca: it has no effect without TLS: set ' + setting('smtp-tls'))
    try:
        if options.smtp_ca is not None:
            _tls(options)
        if options.smtp_password_file is not None:
            _password(options.smtp_password_file)
    except Failed as error:
        raise UsageError(str(error)) from None


def begin(options: Namespace, node: Admin, log: Log) -> None:
    """Start checking the cluster periodically, if any alert channel is configured."""
    senders = []
    if options.alert_command is not None:
        senders.append(Sender('command', by_command(options.alert_command), log))
    if options.alert_email is not None:
        senders.append(Sender('email', by_mail(options, log), log))
    if senders:
        host = gethostname()
        Watch(node, destination(options, host), partial(deliver, senders), host, senders)


def deliver(senders: list['Sender'], alert: Alert) -> IsDelivered:
    if alert.is_about_alerts:
        # With one attempt, and only through working channels, it can never end a failure.  So it
        # cannot cause an endless series of such alerts.
        notices = [sender.send(alert.text, retries=False)
                   for sender in senders if not sender.failure]
        return lambda: any(notice.is_set() for notice in notices)
    deliveries = [sender.send(alert.text) for sender in senders]
    return lambda: all(delivery.is_set() for delivery in deliveries)


def destination(options: Namespace, host: str) -> int:
    """Return a number that admin nodes share if they report the same problems to the same
    people."""
    # Each machine has its own mailbox `root`.
    is_local = any(address.strip().partition('@')[2] in ('', 'localhost')
                   for address in (options.alert_email or '').split(',') if address)
    settings = options.alert_command, options.alert_email, options.backup_max_age, is_local and host
    return int.from_bytes(sha256(repr(settings).encode()).digest()[:6], 'big')


class Sender:
    """Sends queued alerts in order, in its own thread, so that the admin node never waits."""

    def __init__(self, name: str, channel: Channel, log: Log) -> None:
        self.name = name
        self.failure = ''               # why the last attempt did not reach everybody
        self._queue: SimpleQueue[tuple[str, bool, Event]] = SimpleQueue()
        self._channel, self._log = channel, log
        Thread(target=self._run, name='alerts', daemon=True).start()

    def send(self, text: str, retries: bool = True) -> Event:
        """Queue an alert, and return an event that is set once it is delivered."""
        delivered = Event()
        self._queue.put((text, retries, delivered))
        return delivered

    def test(self, text: str) -> Callable[[], Delivery]:
        """Make one attempt in another thread: the queue may be waiting for a retry."""
        delivery = Delivery(self.name, False, '')

        def run() -> None:
            nonlocal delivery
            try:
                failure = self._attempt(text)
            except Failed as error:
                self._log(WARNING, 'a test alert was not sent: %s' % error)
                failure = _cause(str(error))
            delivery = Delivery(self.name, True, failure)
        Thread(target=run, name='test alert', daemon=True).start()
        return lambda: delivery

    def _attempt(self, text: str) -> str:
        """Return which recipients were refused while others were not, or ''.  Raises Failed."""
        try:
            refusal = _cause(self._channel(text) or '')
        except Failed as error:
            self.failure = _cause(str(error))
            raise
        self.failure = refusal
        return refusal

    def _run(self) -> None:
        while True:
            text, retries, delivered = self._queue.get()
            pauses = PAUSES if retries else ()
            for pause in *pauses, None:
                try:
                    self._attempt(text)
                    delivered.set()
                    break
                except Failed as error:
                    self._log(WARNING, 'an alert was not sent: %s%s' % (
                        error, '' if pause is None else '; trying again in %g s' % pause))
                    sleep(pause or 0)


def _cause(message: str) -> str:
    """Return one short line.  A command may print any amount, usually with its error last."""
    line = printable(' '.join(message.split())).rstrip('.:')
    if len(line) <= CAUSE:
        return line
    return '%s … %s' % (line[:CAUSE // 2], line[-CAUSE // 2:])
