"""The commands of neoctl about deletion in buckets."""
import argparse
from collections.abc import Callable
from typing import Any

from ..cluster.durations import months_advice, period_text, seconds_in
from ..cluster.table.policies import BLOB_GRACE, LONGEST
from ..protocol.packets import SetDeletion
from .effects import HARMLESS
from .policies import add_duration

Add = Callable[..., argparse.ArgumentParser]
Message = Callable[[SetDeletion], Any]


def _grace(text: str) -> int:
    seconds = seconds_in(text)
    if not seconds or seconds > LONGEST:
        raise ValueError('%r is not a duration from 1s to %s, such as 7d%s' % (
            text, period_text(LONGEST), months_advice(text)))
    return seconds


def add_set(what: Any, add: Add, message: Message) -> None:
    sub = add(what, BLOB_GRACE, lambda options: message(SetDeletion(options.seconds, None, None)),
              'how long an object stays in the bucket after nothing needs it any more',
              'unneeded objects in buckets, if the time is shortened')
    add_duration(sub, BLOB_GRACE, _grace, 'DURATION', 'such as 7d, the default')


def add_commands(what: Any, add: Add, message: Message) -> None:
    add(what, 'suspend', lambda options: message(SetDeletion(None, True, None)),
        'stop deleting unreferenced objects from buckets', HARMLESS)
    add(what, 'resume', None,
        'delete unreferenced objects again, after `suspend`, a truncation, a forced start, a'
        ' takeover or a restore', 'unreferenced objects in buckets')
    sub = add(what, 'unpin', None, 'stop keeping objects for a backup, a standby or a previous'
              ' owner that is gone for good. If it still exists, it loses blobs',
              'blobs that only the holder needs')
    sub.add_argument('pin', metavar='PIN', help='its name, as `print blobs` shows it')
