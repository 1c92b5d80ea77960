"""Formatting of ranges, durations, sizes and untrusted text for logs and terminals."""
import codecs
import json
import re
from collections.abc import Iterable, Sequence
from itertools import groupby

MARK = '\u200e'                 # invisible, and counts as a left-to-right letter
# The blocks that Unicode reserves for right-to-left scripts.  The status page has the same list.
RIGHT_TO_LEFT = ('\u0590-\u08ff\ufb1d-\ufdff\ufe70-\ufefe'
                 '\U00010800-\U00010fff\U0001e800-\U0001efff')
PHRASE = re.compile(f'[{RIGHT_TO_LEFT}]+(?: [{RIGHT_TO_LEFT}]+)*')
MARKED = re.compile('%s(%s)%s' % (MARK, PHRASE.pattern, MARK))
SURROGATES = r'\ud800-\udfff'    # from undecodable file names; UTF-8 cannot encode them
UNSAFE_IN_JSON = re.compile('[\x7f-\x9f\u200e\u200f\u2028-\u202e\u2066-\u206f%s%s]'
                            % (RIGHT_TO_LEFT, SURROGATES))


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


def count(number: int, noun: str) -> str:
    return '%d %s%s' % (number, noun, 's' * (number != 1))


def duration(seconds: float) -> str:
    """Format a duration as `50 s`, `12 min`, `3 h 5 min` or `4 days`."""
    if seconds < 60:
        return '%d s' % seconds
    hours, minutes = divmod(seconds // 60, 60)
    if hours >= 72:
        return '%d days' % (hours // 24)
    return '%d h %d min' % (hours, minutes) if hours else '%d min' % minutes


def progress_text(part: float, seconds_left: float | None) -> str:
    text = '%d %% done' % (100 * part)
    return '%s, about %s left' % (text, duration(max(1, seconds_left))) if seconds_left else text


def size_text(size: float, decimal: bool = False) -> str:
    """Format a size as `512 bytes` or `1.5 MiB`; with `decimal`, as `512 B` or `1.5 MB`."""
    base, units = (1000, 'B kB MB GB TB PB') if decimal else (1024, 'bytes KiB MiB GiB TiB PiB')
    for power, unit in enumerate(units.split()):
        value = size / base ** power
        if abs(value) < base - .05:
            break
    return ('%.1f %s' if power else '%d %s') % (value, unit)


def printable(text: str) -> str:
    """Return text that cannot disturb its line.  Escape, as Python does, the characters that would
    move the cursor, start a line or change the direction; enclose right-to-left text in marks, so
    that it cannot swap places with its neighbors.  A second call changes nothing."""
    if text.isascii():
        return escaped(text)
    return PHRASE.sub(MARK + r'\g<0>' + MARK, escaped(MARKED.sub(r'\1', text)))


def escaped(text: str) -> str:
    """Escape the characters that are not printable, including all bidirectional controls."""
    return text if text.isprintable() else ''.join([
        character if character.isprintable() else repr(character)[1:-1] for character in text])


def json_text(data: object, indent: int | None = None, encoding: str = 'utf-8') -> str:
    """Return JSON with the same values, in which no character can reorder or start a line.

    JSON must be UTF-8.  For a stream with another `encoding`, the result is ASCII, which is both.
    """
    if codecs.lookup(encoding).name != 'utf-8':
        return json.dumps(data, indent=indent)
    return UNSAFE_IN_JSON.sub(lambda found: json.dumps(found[0])[1:-1],
                              json.dumps(data, indent=indent, ensure_ascii=False))
