"""Formatting of ranges, durations, sizes and untrusted text for logs and terminals."""
from collections.abc import Iterable, Sequence
from itertools import groupby


def ranges(numbers: Iterable[int], limit: int | None = None) -> str:
    """Format ascending numbers as `1-3, 7`, with at most `limit` ranges."""
    texts = []
    for _, run in groupby(enumerate(numbers), lambda numbered: numbered[1] - numbered[0]):
        first, *rest = [number for _, number in run]
        texts.append('%d-%d' % (first, rest[-1]) if rest else '%d' % first)
    return ', '.join(texts[:limit]) + ', …' * (limit is not None and len(texts) > limit)


def rows_text(partitions: Sequence[int]) -> str:
    """Format partition numbers as `partitions 1-3, 7`."""
    return 'partition%s %s' % ('s' * (len(partitions) > 1), ranges(partitions))


def duration(seconds: float) -> str:
    """Format a duration as `50 s`, `12 min`, `3 h 5 min` or `4 days`."""
    if seconds < 60:
        return '%d s' % seconds
    hours, minutes = divmod(seconds // 60, 60)
    if hours >= 72:
        return '%d days' % (hours // 24)
    return '%d h %d min' % (hours, minutes) if hours else '%d min' % minutes


def size_text(size: float, decimal: bool = False) -> str:
    """Format a size as `512 bytes` or `1.5 MiB`; with `decimal`, as `512 B` or `1.5 MB`."""
    base, units = (1000, 'B kB MB GB TB PB') if decimal else (1024, 'bytes KiB MiB GiB TiB PiB')
    for power, unit in enumerate(units.split()):
        value = size / base ** power
        if abs(value) < base - .05:
            break
    return ('%.1f %s' if power else '%d %s') % (value, unit)


def printable(text: str) -> str:
    """Escape, as Python does, the characters that would move the cursor or start a line."""
    return text if text.isprintable() else ''.join([
        character if character.isprintable() else repr(character)[1:-1] for character in text])
