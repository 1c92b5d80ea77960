"""Parses TID arguments: a tid, or a point in time in a common notation.

A time is in UTC, like all output of neoctl, unless it has an offset.  Times are printed in whole
seconds, so a time includes everything that was committed within its second.

`truncate` destroys data by these results, so text that has two plausible readings is refused.  All
public functions raise ArgumentTypeError, with a message that says what to type instead.
"""
import re
import time
from argparse import ArgumentTypeError
from calendar import day_name, month_name
from collections.abc import Iterator
from datetime import date, datetime, timedelta, timezone
from typing import NamedTuple

from ..cluster.ids import tid_at, time_of, utc
from ..protocol.types import MAX_ID

FIRST_TIME = 631152000          # 1990: no transaction is older
MICROSECOND = timedelta(microseconds=1)
SECOND = timedelta(seconds=1)
DAY = timedelta(days=1)
WESTMOST = timedelta(hours=-12)         # the offsets of real time zones
EASTMOST = timedelta(hours=14)

EXAMPLES = '"2026-12-31 14:30" (UTC) or "2026-12-31 14:30 +01:00"'
USAGE = 'give 0x…, tid:N, a UNIX timestamp or a date such as ' + EXAMPLES

ZONE = r'(?P<zone>Z|UTC|GMT|[+-]\d\d(?::?\d\d)?)'
FRACTION = r'(?:[.,](?P<fraction>\d{1,9}))?'
COMPACT_DATE = r'(?P<year>199\d|2\d\d\d)(?P<month>\d\d)(?P<day>\d\d)'
COMPACT_TIME = r'(?P<hour>\d\d)(?P<minute>\d\d)(?:(?P<second>\d\d)%s)?' % FRACTION
# The parts of a time, in any order, separated by spaces, commas, or a T before the time of day.
PARTS = (
    r'(?P<year>\d{4})([-/])(?P<month>\d\d?)\2(?P<day>\d\d?)',
    r'(?P<day>\d\d?)\.(?P<month>\d\d?)\.(?P<year>\d{4})',
    r'(?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d)%s)?%s?' % (FRACTION, ZONE),
    COMPACT_DATE,
    COMPACT_DATE + 'T?' + COMPACT_TIME + ZONE + '?',
    # As repozo names its files.  The minute is required: a lone -05 might be an offset.
    r'(?P<year>\d{4})-(?P<month>\d\d)-(?P<day>\d\d)'
    r'-(?P<hour>\d\d)-(?P<minute>\d\d)(?:-(?P<second>\d\d))?',
    r'(?P<name>[a-z]{3,9})',
    r'(?P<year>\d{4})',
    r'(?P<day>\d\d?)(?:st|nd|rd|th)?',
    ZONE)


class Time(NamedTuple):
    start: datetime
    has_clock: bool = True      # false for a date alone
    has_seconds: bool = False   # written as a time of day with seconds


class Unclear(Exception):
    """The text cannot be read with certainty.  The message says what to type instead."""


def tid(text: str) -> int:
    """Parse `tid:0x…`, `0x…`, `tid:N`, a UNIX timestamp or a date."""
    return span(text)[0]


def tid_to_keep(text: str) -> int:
    """Parse like `tid`, but return the last tid of a second.  Refuse a time before all transactions
    as a likely mistake, since it would remove everything."""
    last = span(text)[1]
    if not _is_id(text) and last < tid_at(FIRST_TIME):
        raise ArgumentTypeError(
            '%s is %s, before any transaction: everything would be removed. To do that, give tid:0.'
            ' To give a date, write 2026-12-31' % (text, utc(time_of(last))))
    return last


def span(text: str, whole_day: bool = False) -> tuple[int, int]:
    """Return the first and the last tid that the text denotes.  A date alone is the start of that
    day, unless `whole_day` is true."""
    advice = USAGE
    try:
        if _is_id(text):
            first = last = _id(_with_ascii_digits(text))
        else:
            given = _time(_with_ascii_digits(text))
            first = tid_at(given.start.timestamp())
            last = _last_tid(given, whole_day)
        if 0 <= first and last <= MAX_ID:
            return first, last
    except Unclear as error:
        advice = str(error)
    except (ValueError, OverflowError, OSError):
        pass
    raise ArgumentTypeError('%r is not a TID: %s' % (text, advice))


def is_future(tid: int, last_tid: int) -> bool:
    """Return whether it is later than now, and than the last transaction, which may be ahead."""
    return bool(tid > max(tid_at(time.time()), last_tid))


def future_text(tid: int) -> str:
    return ('%s is in the future. Times are in UTC, unless an offset is given:'
            ' "2026-12-31 14:30 +01:00"' % utc(time_of(tid)))


def _with_ascii_digits(text: str) -> str:
    """Strip the text, and convert the digits of other scripts, so that one rule covers them all."""
    return re.sub(r'\d', lambda digit: str(int(digit[0])), text.strip())


# -- ids ------------------------------------------------------------------------------------------
def _is_id(text: str) -> bool:
    return text.lstrip().lower().startswith(('tid:', '0x'))


def _id(text: str) -> int:
    number = text.lower().removeprefix('tid:').lstrip()
    if re.fullmatch('0x[0-9a-f_]+', number):
        return int(number, 16)
    if not re.fullmatch('[0-9_]+', number):
        raise ValueError(text)
    if number.startswith('0') and int(number) > 9:      # fsdump pads hexadecimal tids so
        raise Unclear('write 0x%s if it is hexadecimal, or tid:%d if it is decimal'
                      % (number, int(number)))
    return int(number)


# -- times ----------------------------------------------------------------------------------------
def _last_tid(given: Time, whole_day: bool) -> int:
    if whole_day and not given.has_clock:
        return tid_at((given.start + DAY).timestamp()) - 1
    if not given.has_seconds:
        return tid_at(given.start.timestamp())
    if given.start.microsecond:
        end = given.start + MICROSECOND
    else:
        end = given.start + SECOND
    last = tid_at(end.timestamp()) - 1
    # Times are rounded where they are shown.
    while datetime.fromtimestamp(time_of(last), timezone.utc) >= end:
        last -= 1
    return last


def _time(text: str) -> Time:
    if re.fullmatch('0[0-9a-fA-F]{15}', text):          # `float` would take an e for an exponent
        raise Unclear('for a hexadecimal tid, write 0x' + text)
    # No timestamp in seconds has 8, 12 or 14 digits and begins like a date.
    if re.fullmatch(COMPACT_DATE + r'(\d{4}|\d{6})?', text):
        return _date(text)
    try:
        seconds = float(text)
    except ValueError:
        return _date(text)
    _check_timestamp(text, seconds)
    return Time(datetime.fromtimestamp(seconds, timezone.utc))


def _check_timestamp(text: str, seconds: float) -> None:
    """Refuse a number that was probably not meant as seconds since 1970."""
    if seconds and seconds < FIRST_TIME:        # a year, a number of days, or 270103
        raise Unclear('as a UNIX timestamp, it is before 1990. Give a full date, such as '
                      + EXAMPLES)
    if not text.isdecimal():
        return
    if may_be_date(text, time.time()):
        raise Unclear('it may be a date or a UNIX timestamp. Write the date as in'
                      ' "2026-12-31 14:30", or the timestamp as %s.0' % text)
    if len(text) in (13, 16):
        raise Unclear('a UNIX timestamp is in seconds, such as %s.%s' % (text[:10], text[10:]))
    if len(text) == 18:
        raise Unclear('for a decimal tid, write tid:' + text)


def may_be_date(digits: str, now: float) -> bool:
    """Return whether the digits begin with a valid date and hour, and are no likely timestamp.

    2027010314 is an hour in 2027, or a second in 2034.  From then on, scripts produce such numbers.
    """
    if len(digits) not in (10, 11, 13) or int(digits) <= now + DAY.total_seconds():
        return False
    try:
        _date('%s %s:00' % (digits[:8], digits[8:10]))
    except ValueError:
        return False
    return True


def _date(text: str) -> Time:
    """Parse a date in a common notation, with or without a time of day."""
    fields: dict[str, str] = {}
    for word in _words(text):
        found = _fields(word)
        if found.keys() & fields.keys():
            raise ValueError(word)
        fields.update(found)
    if not {'year', 'month', 'day'} <= fields.keys():
        raise ValueError('no date')
    start = datetime(
        year=int(fields['year']),
        month=int(fields['month']),
        day=int(fields['day']),
        hour=int(fields.get('hour', 0)),
        minute=int(fields.get('minute', 0)),
        second=int(fields.get('second', 0)),
        microsecond=int(fields.get('fraction', '')[:6].ljust(6, '0')),
        tzinfo=_offset(fields.get('zone', 'UTC')))
    if 'weekday' in fields:
        _check_weekday(start.date(), fields['weekday'])
    return Time(start, has_clock='hour' in fields, has_seconds='second' in fields)


def _words(text: str) -> Iterator[str]:
    for word in text.replace(', ', ' ').split():
        if re.match(r'\d{8}T\d{4}', word):      # on its own, that 1430 would be a year
            yield word
        else:
            yield from re.split(r'(?<=\d)T(?=\d)', word)


def _fields(word: str) -> dict[str, str]:
    for part in PARTS:
        if found := re.fullmatch(part, word, re.IGNORECASE):
            fields = {name: value for name, value in found.groupdict().items() if value is not None}
            if 'name' in fields:
                return _named(word)
            return fields
    raise ValueError(word)


def _named(name: str) -> dict[str, str]:
    """Parse the name of a month, a weekday or a time zone."""
    if name.upper() in ('UTC', 'GMT'):
        return {'zone': 'UTC'}
    for month in range(1, 13):
        if month_name[month].lower().startswith(name.lower()):
            return {'month': str(month)}
    for weekday in day_name:
        if weekday.lower().startswith(name.lower()):
            return {'weekday': weekday}
    if re.fullmatch('[A-Z]{2,4}T', name):       # CST is a zone of China, Cuba and Chicago
        raise Unclear('instead of %s, give the offset from UTC, as in "2026-12-31 14:30 +01:00"'
                      % name)
    raise ValueError(name)


def _check_weekday(day: date, weekday: str) -> None:
    actual = day_name[day.weekday()]
    if actual != weekday:
        raise Unclear('%s is a %s. Correct the date, or omit the weekday' % (day, actual))


def _offset(zone: str) -> timezone:
    if zone[0] not in '+-':
        return timezone.utc
    digits = zone[1:].replace(':', '').ljust(4, '0')
    minutes = int(digits[2:])
    offset = timedelta(hours=int(digits[:2]), minutes=minutes)
    if zone[0] == '-':
        offset = -offset
    if minutes >= 60 or not WESTMOST <= offset <= EASTMOST:     # 14:30-15:30 is a range
        raise Unclear('%s is not an offset from UTC. Give one from -12:00 to +14:00' % zone)
    return timezone(offset)
