"""The states of a transaction, and which one may follow another."""
from enum import IntEnum


class TransactionState(IntEnum):
    """A transaction gives way to older ones while it is OPEN or VOTING, and afterwards to
    nobody, as it waits for nothing any more: neither for locks nor for other transactions."""
    OPEN, VOTING, VOTED, FINISHING, ENDED = range(5)


OPEN, VOTING, VOTED, FINISHING, ENDED = TransactionState
MAY_BECOME = {
    OPEN: (VOTING, ENDED),
    VOTING: (OPEN, VOTED, ENDED),           # conflicts are told in OPEN
    VOTED: (VOTING, FINISHING, ENDED),
    FINISHING: (VOTED, ENDED),              # refused: nothing has been locked
    ENDED: (),
}
