"""A question before something that can't be undone."""
import sys


def is_terminal() -> bool:
    """Does somebody sit there who can be asked?"""
    return all(stream.isatty() for stream in (sys.stdin, sys.stdout, sys.stderr))


def confirmed(question: str) -> bool:
    try:
        return input(question + ' (yes/no) ').strip().lower() in ('y', 'yes')
    except EOFError:
        print()
        return False
