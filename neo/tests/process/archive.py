"""A client of the bank that also files receipts, rewrites a blob, and leaves garbage."""
import time
from random import Random
from typing import Any

from BTrees.IOBTree import IOBTree
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob

from . import bank

RECEIPT = 'receipt of transfer '        # in records that nobody reads again
BLOB_EVERY = 10                 # transfers
BLOB_SIZE, BLOB_CHUNKS = 300_000, 2
THINK = .05                     # seconds between two transfers


def contents(client: int, transfer: int) -> bytes:
    return Random('%d %d' % (client, transfer)).randbytes(BLOB_SIZE)


def check(root: Any, client: int, transfers: int) -> None:
    """Raise AssertionError unless exactly so many transfers have left their traces."""
    me = root['client%d' % client]
    assert me['transfers'] == transfers, 'client %d has %d transfers, not %d' % (
        client, me['transfers'], transfers)
    assert [it['text'] for it in me['receipts'].values()] == [
        RECEIPT + str(number) for number in range(transfers)]
    assert me['draft']['page']['number'] == transfers - 1
    with me['file'].open() as file:
        assert file.read() == contents(client, (transfers - 1) // BLOB_EVERY)


class Client(bank.Client):

    def transfer(self) -> None:
        time.sleep(THINK)
        me = self.root['client%d' % self.number]
        number = me['transfers']
        if not number:
            me.update(receipts=IOBTree(), file=Blob())
        me['receipts'][number] = PersistentMapping(text=RECEIPT + str(number))
        me['draft'] = PersistentMapping(page=PersistentMapping(number=number))
        if not number % BLOB_EVERY:
            with me['file'].open('w') as file:
                file.write(contents(self.number, number // BLOB_EVERY))
        super().transfer()


def main() -> None:
    bank.main(Client)
