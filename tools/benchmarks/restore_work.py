"""The applications of the benchmark `restores`.  See work.py: the suffix `_blobs` gives each of
them an empty blob cache."""
import json
import select
import sys
from typing import Any

from .restores.site import EDIT, FILE_EVERY, Editor, state_of

PAUSE = 1.0                 # seconds between the commits of a quiet site


def state_with_blobs(work: Any) -> str:
    work.open()
    return state_of(work.connection)


def day_with_blobs(work: Any, transactions: str) -> None:
    work.open()
    editor = Editor(work.connection.root())
    for number in range(int(transactions)):
        editor.edit(EDIT)
        if not number % FILE_EVERY:
            editor.upload()
        work.manager.commit()


def serve_with_blobs(work: Any) -> None:
    """Commit now and then.  At the first line, print the state.  At the second, disconnect."""
    work.open()
    editor = Editor(work.connection.root())
    print('"ready"', flush=True)
    is_stopping = False
    while not is_stopping:
        is_stopping = bool(select.select([sys.stdin], [], [], PAUSE)[0])
        # Also after the line, so that the restore's last backup always has something to save.
        editor.edit(EDIT)
        work.manager.commit()
    sys.stdin.readline()
    print(json.dumps(state_of(work.connection)), flush=True)
    sys.stdin.readline()


def last_tid(work: Any) -> str:
    return '0x%s' % work.storage.lastTransaction().hex()
