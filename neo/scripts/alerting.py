"""How people hear of alerts: by a command, or by mail."""
import os
import shutil
import smtplib
import subprocess
from argparse import Namespace
from collections.abc import Callable
from email.message import EmailMessage
from email.utils import formatdate
from logging import WARNING
from queue import SimpleQueue
from socket import gethostname
from threading import Thread
from time import sleep
from typing import Any

from ..admin.alerts import Alerts
from ..cluster.addresses import readable
from ..cluster.printable import printable
from .options import UsageError

INTERVAL = 5.0                  # seconds between two looks at the cluster
PATIENCE = 60.0                 # with a command, or a mail server
PAUSES = 10.0, 60.0, 600.0      # before it is tried again
NAME = 'alerts'                 # of the timer
Log = Callable[[int, str], None]


class Failed(Exception):
    """It was not sent; the message says why."""


# -- ways -----------------------------------------------------------------------------------------
def by_command(command: str) -> Callable[[str], None]:
    """A shell runs it; it can read the text, and NEO_ALERT is the first line."""
    return lambda text: _run(['/bin/sh', '-c', command], text)


def by_mail(to: str, server: tuple[str, int] | None) -> Callable[[str], None]:
    """Without a server, `sendmail` of this machine sends it."""
    def send(text: str) -> None:
        mail = EmailMessage()
        mail['To'], mail['From'], mail['Date'] = to, 'neo@%s' % gethostname(), formatdate()
        mail['Subject'], _, body = text.partition('\n')
        mail.set_content(body.lstrip('\n'))
        if server is None:
            _run([sendmail() or 'sendmail', '-t', '-oi'], mail.as_string())
            return
        try:
            with smtplib.SMTP(*server, gethostname(), PATIENCE) as connection:
                connection.send_message(mail)
        except (OSError, smtplib.SMTPException) as error:
            raise Failed('%s: %s' % (readable(server), error)) from error
    return send


def sendmail() -> str | None:
    """Its path: services often don't have it in theirs."""
    return shutil.which('sendmail') or shutil.which('sendmail', path='/usr/sbin:/usr/lib')


def _run(command: list[str], text: str) -> None:
    """Its arguments are not told: the address of a chat often has a secret."""
    try:
        done = subprocess.run(command, input=text, encoding='utf-8', errors='replace',
                              capture_output=True, timeout=PATIENCE,
                              env={**os.environ, 'NEO_ALERT': text.partition('\n')[0]})
    except OSError as error:
        raise Failed(str(error)) from error
    except subprocess.TimeoutExpired:
        raise Failed('%s has not ended within %g s' % (command[0], PATIENCE)) from None
    if done.returncode:
        raise Failed('%s ended with %d: %s' % (command[0], done.returncode, done.stderr.strip()))


# -- for who starts an admin node -----------------------------------------------------------------
def check(options: Namespace) -> None:
    """Raises UsageError."""
    if options.smtp is not None and options.alert_email is None:
        raise UsageError('--smtp is for --alert-email, which is missing')
    if options.alert_email is not None and options.smtp is None and sendmail() is None:
        raise UsageError('--alert-email: there is no sendmail on this machine: name a mail server'
                         ' with --smtp')


def begin(options: Namespace, node: Any, log: Log) -> None:
    """Look at the cluster of this Admin from now on, if anybody wants to hear of it."""
    ways = []
    if options.alert_command is not None:
        ways.append(by_command(options.alert_command))
    if options.alert_email is not None:
        ways.append(by_mail(options.alert_email, options.smtp))
    if not ways:
        return
    queues = [Sender(way, log).queue for way in ways]
    alerts = Alerts()
    node.has_alerts = True

    def look(node: Any) -> None:
        node.set_timer(NAME, node.now + INTERVAL, look)
        text = alerts.look(node.now, node.latest())
        if text is not None:
            node.log('alert: %s', text.partition('\n')[0], level=WARNING)
            for queue in queues:
                queue.put('\n'.join(map(printable, text.split('\n'))))
    node.set_timer(NAME, 0., look)


class Sender:
    """Sends what is in its queue, one after the other, in a thread of its own: the admin node does
    not wait for it."""

    def __init__(self, way: Callable[[str], None], log: Log) -> None:
        self.queue: SimpleQueue[str] = SimpleQueue()
        self._way, self._log = way, log
        Thread(target=self._run, name=NAME, daemon=True).start()

    def _run(self) -> None:
        while True:
            text = self.queue.get()
            for pause in *PAUSES, None:
                try:
                    self._way(text)
                    break
                except Failed as error:
                    self._log(WARNING, 'an alert was not sent: %s%s' % (
                        error, '' if pause is None else '; trying again in %g s' % pause))
                    sleep(pause or 0)
