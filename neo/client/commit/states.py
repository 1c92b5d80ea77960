"""The states of a transaction, and the transitions between them."""
from enum import IntEnum


class TransactionState(IntEnum):
    """A transaction yields its locks to older ones while it is OPEN or VOTING. Later it never does,
    since it no longer waits for locks or for other transactions."""
    OPEN, VOTING, VOTED, FINISHING, ENDED = range(5)


OPEN, VOTING, VOTED, FINISHING, ENDED = TransactionState
MAY_BECOME = {
    OPEN: (VOTING, ENDED),
    VOTING: (OPEN, VOTED, ENDED),           # conflicts are reported in OPEN
    VOTED: (VOTING, FINISHING, ENDED),
    FINISHING: (VOTED, ENDED),              # refused: nothing has been locked
    ENDED: (),
}
