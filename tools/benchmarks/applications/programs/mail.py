"""Edits that send a mail with zope.sendmail, which talks to a slow server within the commit."""
import asyncio
import socket
from functools import partial
from typing import Any

from aiosmtpd.controller import Controller
from ZODB.Connection import Connection
from zope.sendmail.delivery import DirectMailDelivery
from zope.sendmail.mailer import SMTPMailer

from .application import compare_counts
from .one_page import OnePage
from .publisher import edit, publish

KIND = 'edit with a mail'
DELIVERY_SECONDS = 0.2
HOST = '127.0.0.1'


class SlowMailbox:

    def __init__(self) -> None:
        self.received = 0

    async def handle_DATA(self, server: Any, session: Any, envelope: Any) -> str:
        await asyncio.sleep(DELIVERY_SECONDS)
        self.received += 1
        return '250 OK'


class Mail(OnePage):

    def prepare(self) -> None:
        with socket.create_server((HOST, 0)) as probe:
            self._port = probe.getsockname()[1]
        self._mailbox = SlowMailbox()
        Controller(self._mailbox, hostname=HOST, port=self._port, server_hostname=HOST).start()
        db = self.open_database()
        self.add_editors(db, 'edit', 3)
        self.add_users(KIND, 2, partial(publish, db, self._view), pause=0.5)

    def _view(self, connection: Connection) -> None:
        delivery = DirectMailDelivery(SMTPMailer(HOST, self._port))
        delivery.send('site@example.org', ['owner@example.org'], b'Subject: Edited\n\nHave a look.')
        edit(connection.root()['page'], KIND)

    def violation(self, root: Any, kind: str, successes: int) -> str:
        if lost := super().violation(root, kind, successes):
            return lost
        if kind == KIND:
            return compare_counts('mails', self._mailbox.received, successes)
        return ''
