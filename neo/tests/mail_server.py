"""A real SMTP server on loopback."""
import asyncio
import ssl
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from aiosmtpd.smtp import SMTP, AuthResult

PASSWORD = ' open sesame#'


class Mailbox:

    def __init__(self) -> None:
        self.port = 0
        self.unknown = {'gone@example.com'}     # recipients that it refuses
        self.envelopes: list[Any] = []
        self.logins: list[tuple[bytes, bytes]] = []

    def authenticate(self, server: Any, session: Any, envelope: Any, method: str, data: Any) -> Any:
        self.logins.append(tuple(data))
        return AuthResult(success=tuple(data) == (b'neo', PASSWORD.encode()), handled=False)

    async def handle_RCPT(self, server: Any, session: Any, envelope: Any, address: str,
                          options: Any) -> str:
        if address in self.unknown:
            return '550 no such user'
        envelope.rcpt_tos.append(address)
        return '250 OK'

    async def handle_DATA(self, server: Any, session: Any, envelope: Any) -> str:
        self.envelopes.append(envelope)
        return '250 OK'


@contextmanager
def server(implicit: ssl.SSLContext | None = None, **settings: Any) -> Iterator[Mailbox]:
    mailbox, loop = Mailbox(), asyncio.new_event_loop()
    listener = loop.run_until_complete(loop.create_server(lambda: SMTP(
        mailbox, hostname='mail.example', authenticator=mailbox.authenticate, loop=loop,
        **settings), '127.0.0.1', 0, ssl=implicit))
    mailbox.port = listener.sockets[0].getsockname()[1]
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield mailbox
    finally:
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        listener.close()
        for task in asyncio.all_tasks(loop):
            task.cancel()
            loop.run_until_complete(asyncio.wait([task]))
        loop.close()
