"""Durations as operators write them, such as `15min` or `7d` (docs/operations.md, "Durations")."""
import math
import re

from .formatting import count

UNITS = {'s': 1, 'm': 60, 'h': 3600, 'd': 86400, 'w': 7 * 86400}
WORDS = {'s': 'second', 'm': 'minute', 'h': 'hour', 'd': 'day', 'w': 'week'}
UNIT_NAMES = {name: unit for unit, word in WORDS.items() for name in (unit, word, word + 's')} | {
    'sec': 's', 'min': 'm', 'mins': 'm'}
MONTH, YEAR = 30, 365           # days, in advice


def seconds_in(text: str) -> int | None:
    """Return the seconds of a duration such as `15m`, `15min` or `15 minutes`, or None if the text
    is not one."""
    found = re.fullmatch(r'([0-9]{1,9}) ?([a-z]+)', text)
    return int(found[1]) * UNITS[UNIT_NAMES[found[2]]] if found and found[2] in UNIT_NAMES else None


def months_advice(text: str) -> str:
    """Return a sentence to append to the refusal of months or years; '' for any other text."""
    found = re.fullmatch(r'([0-9]{1,4}) ?(?:(m|mos?|mon|months?)|y|yrs?|years?)', text, re.I)
    if not found or not int(found[1]):
        return ''
    number = int(found[1])
    unit, days = ('month', MONTH) if found[2] else ('year', YEAR)
    return '. For %s, write %dd' % (count(number, unit), number * days)


def refuse_bare_m(text: str) -> None:
    """Raise ValueError if this duration has the unit `m`, which people use for months too.  Call it
    where a short period costs data."""
    if found := re.fullmatch(r'0*([1-9][0-9]*) ?m', text):
        raise ValueError('%r could mean minutes or months. For %s, write %smin%s' % (
            text, count(int(found[1]), 'minute'), found[1], months_advice(text)))


def period_words(seconds: int) -> str:
    """Format seconds exactly, for people: `6 minutes`, `7 days` or `0`."""
    text = period_text(seconds)
    return count(int(text[:-1]), WORDS[text[-1]]) if seconds else text


def period_text(seconds: int) -> str:
    """Format seconds exactly, as `seconds_in` reads them."""
    unit = next(unit for unit in 'dhms' if not seconds % UNITS[unit])
    return '%d%s' % (seconds // UNITS[unit], unit) if seconds else '0'


def days_text(seconds: float) -> str:
    """Return the number of days, rounded up to four decimals."""
    return '%.10g' % (math.ceil(seconds * 10_000 / UNITS['d']) / 10_000)
