"""Parses TID arguments: a tid, or a point in time in a common notation.

A time is in UTC, like all output of neoctl, unless it has an offset.  Times are printed in whole
seconds, so a time includes everything that was committed within its second.
"""
import re
from argparse import ArgumentTypeError
from calendar import day_name, month_name
from datetime import datetime, timedelta, timezone
from typing import Any

from ..cluster.ids import tid_at, time_of, utc
from ..protocol.types import MAX_ID

FIRST_TIME = 631152000          # 1990: no transaction is older
ZONE = r'Z|UTC|GMT|[+-]\d\d(?::?\d\d)?'
# The parts of a time, in any order, separated by spaces, commas, or a T before the time of day.
PARTS = [re.compile(part, re.IGNORECASE) for part in (
    r'(?P<year>\d{4})([-/])(?P<month>\d\d?)\2(?P<day>\d\d?)',
    r'(?P<day>\d\d?)\.(?P<month>\d\d?)\.(?P<year>\d{4})',
    r'(?P<hour>\d\d?):(?P<minute>\d\d)(:(?P<second>\d\d)([.,](?P<fraction>\d{1,9}))?)?'
    r'(?P<zone>%s)?' % ZONE,
    r'(?P<name>[a-z]{3,9})', r'(?P<year>\d{4})', r'(?P<day>\d\d?)(st|nd|rd|th)?',
    r'(?P<zone>%s)' % ZONE)]


def tid(text: str) -> int:
    """Parse `tid:0x…`, `0x…`, `tid:N`, a UNIX timestamp or a date."""
    return span(text)[0]


def tid_to_keep(text: str) -> int:
    """Parse like `tid`, but return the last tid of a second.  Refuse a time before all transactions
    as a likely mistake, since it would remove everything."""
    first, last = span(text)
    if not _is_id(text) and last < tid_at(FIRST_TIME):
        raise ArgumentTypeError(
            '%s is %s, before any transaction: everything would be removed. To do that, give tid:0.'
            ' To give a date, write 2026-12-31' % (text, utc(seconds_of(text).timestamp())))
    return last


def _is_id(text: str) -> bool:
    return text.lower().startswith(('tid:', '0x'))


def span(text: str) -> tuple[int, int]:
    """Return the first and the last tid that the text denotes."""
    try:
        if _is_id(text):
            value = text[text.find(':') + 1:]
            first = last = int(value, 16 if value[:2].lower() == '0x' else 10)
        else:
            at = seconds_of(text)
            first = last = tid_at(at.timestamp())
            if re.search(r':\d\d:\d\d', text):
                step = timedelta(microseconds=1) if at.microsecond else timedelta(seconds=1)
                last = tid_at((at + step).timestamp()) - 1
                # Times are rounded where they are shown.
                while datetime.fromtimestamp(time_of(last), timezone.utc) >= at + step:
                    last -= 1
        if 0 <= first and last <= MAX_ID:
            return first, last
    except (ValueError, OverflowError, OSError):
        pass
    raise ArgumentTypeError('%r is not a TID: give 0x…, tid:N, a UNIX timestamp or a date such as'
                            ' "2026-12-31 14:30" (UTC) or "2026-12-31 14:30 +01:00"' % text)


def seconds_of(text: str) -> datetime:
    """Parse a UNIX timestamp or a date; raise ValueError, OverflowError or OSError."""
    try:
        return datetime.fromtimestamp(float(text), timezone.utc)
    except ValueError:
        return moment(text)


def moment(text: str) -> datetime:
    """Parse a date in a common notation; raise ValueError."""
    found: dict[str, Any] = {}
    for word in re.sub(r'(?<=\d)T(?=\d)', ' ', text).replace(', ', ' ').split():
        parts = next(filter(None, (part.fullmatch(word) for part in PARTS)), None)
        if parts is None:
            raise ValueError(word)
        values = {name: value for name, value in parts.groupdict().items() if value is not None}
        if 'name' in values:
            values = _named(values['name'])
        if values.keys() & found.keys():
            raise ValueError(word)
        found.update(values)
    zone = found.pop('zone', 'UTC')
    fraction = found.pop('fraction', '')
    if not {'year', 'month', 'day'} <= found.keys():
        raise ValueError('no date')
    return datetime(**{name: int(value) for name, value in found.items()},
                    microsecond=int(fraction[:6].ljust(6, '0')), tzinfo=_offset(zone))


def _named(name: str) -> dict[str, Any]:
    """Parse the name of a month or a time zone; a weekday is ignored."""
    if name.upper() in ('UTC', 'GMT'):
        return {'zone': 'UTC'}
    for month in range(1, 13):
        if month_name[month].lower().startswith(name.lower()):
            return {'month': month}
    if any(day.lower().startswith(name.lower()) for day in day_name):
        return {}
    raise ValueError(name)


def _offset(zone: str) -> timezone:
    if zone[0] not in '+-':
        return timezone.utc
    digits = zone[1:].replace(':', '').ljust(4, '0')
    offset = timedelta(hours=int(digits[:2]), minutes=int(digits[2:]))
    return timezone(-offset if zone[0] == '-' else offset)
