"""Confirmation before an irreversible action."""
import sys
from argparse import Namespace

from ..cluster.durations import period_words
from ..cluster.formatting import printable
from ..cluster.monitoring.summary import Nothing


def is_terminal() -> bool:
    return all(stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))


def asks(options: Namespace) -> bool:
    return not options.yes and not getattr(options, 'dry_run', False) and is_terminal()


def confirm_plan(plan: str, question: str) -> None:
    """Raise Nothing if the operator declines."""
    print('neoctl: ' + printable(plan), file=sys.stderr)
    if not confirmed(question):
        raise Nothing('nothing was changed')


def confirmed(question: str) -> bool:
    try:
        return input(question + ' (yes/no) ').strip().lower() in ('y', 'yes')
    except EOFError:
        print()
        return False


def confirm_minutes(options: Namespace) -> None:
    """Warn about a duration that may be meant as months.  On a terminal, ask, and raise Nothing if
    the operator declines."""
    if getattr(options, 'ambiguity', None) is None:
        return
    print('neoctl: ' + options.ambiguity, file=sys.stderr)
    if asks(options) and not confirmed('Do you mean %s?' % period_words(options.seconds)):
        raise Nothing('nothing was changed')
