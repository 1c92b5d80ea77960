"""Parses TID arguments: a tid, or a point in time in a common notation.

A command that changes data needs the zone of a time: Zope prints local times, and NEO prints UTC.
For the other commands, a time without a zone is in UTC.  Times are printed in whole seconds, so a
time includes everything that was committed within its second.

`truncate` destroys data by these results, so text that has two plausible readings is refused.  All
public functions raise ArgumentTypeError, with a message that says what to type instead.
"""
import re
import time
from argparse import ArgumentTypeError
from calendar import day_name, month_name
from collections.abc import Iterator
from datetime import date, datetime, timedelta, timezone, tzinfo
from typing import NamedTuple
from zoneinfo import ZoneInfo, available_timezones

from ..cluster.ids import moment, tid_at, time_of, utc
from ..protocol.types import MAX_ID

FIRST_TIME = 631152000          # 1990: no transaction is older
MICROSECOND = timedelta(microseconds=1)
SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)
DAY = timedelta(days=1)
WESTMOST = timedelta(hours=-12)         # the offsets of real time zones
EASTMOST = timedelta(hours=14)

EXAMPLES = '"2026-12-31 14:30 UTC" or "2026-12-31 14:30 +01:00"'
USAGE = 'give 0x…, tid:N, a UNIX timestamp or a date such as ' + EXAMPLES

# Zope's GMT+1 is east of Greenwich, like +01:00.  The zone Etc/GMT+1 is west of it.
ZONE = r'(?P<zone>Z|UTC|GMT|(?:UTC|GMT)[+-]\d\d?(?::?\d\d)?|[+-]\d\d(?::?\d\d)?)'
ZONE_ABBREVIATION = '[A-Z]{2,4}T'
# Zope prints these names on American servers.  Debian 13 has them only in tzdata-legacy.
US_ZONES = {'us/eastern': 'America/New_York', 'us/central': 'America/Chicago',
            'us/mountain': 'America/Denver', 'us/pacific': 'America/Los_Angeles'}
FRACTION = r'(?:[.,](?P<fraction>\d{1,9}))?'
COMPACT_DATE = r'(?P<year>199\d|2\d\d\d)(?P<month>\d\d)(?P<day>\d\d)'
COMPACT_TIME = r'(?P<hour>\d\d)(?P<minute>\d\d)(?:(?P<second>\d\d)%s)?' % FRACTION
# Zope does not pad seconds that have a fraction.  Without one, 14:05:1 has lost a digit.
CLOCK = r'(?P<hour>\d\d?):(?P<minute>\d\d)(?::(?P<second>\d\d|\d(?=\.))%s)?' % FRACTION
HALF_DAY = r'(?P<half_day>[ap])\.?m\.?'
ACCESS_LOG_DATE = r'(?i)^(\d\d)/([a-z]{3})/(\d{4}):'
# What surrounds a time in an access log, in JSON, and in the repr of Zope's DateTime.
WRAPPERS = (('[', ']'), ('"', '"'), ("DateTime('", "')"))
# As in `tid_text`, and without the parentheses in ZODB's ConflictError.
DATED_ID = r'(?is)(?P<id>(?:tid:\s*)?0x[0-9a-f]+)(?:\s*\((?P<enclosed>.+)\)|\s+(?P<bare>.+))'
# The parts of a time, in any order, separated by spaces, commas, or a T before the time of day.
PARTS = (
    r'(?P<year>\d{4})([-/])(?P<month>\d\d?)\2(?P<day>\d\d?)',
    r'(?P<day>\d\d?)\.(?P<month>\d\d?)\.(?P<year>\d{4})',
    CLOCK + ZONE + '?',
    CLOCK + HALF_DAY,
    HALF_DAY,
    COMPACT_DATE,
    COMPACT_DATE + '[T_]?' + COMPACT_TIME + ZONE + '?',
    COMPACT_DATE + r'_(?P<hour>\d\d)',
    # As NEO names the files that it sets aside.  The second is required: -0500 might be an offset.
    COMPACT_DATE + r'-(?P<hour>\d\d)(?P<minute>\d\d)(?P<second>\d\d)',
    r'(?P<year>\d{4})-(?P<month>\d\d)-(?P<day>\d\d)'
    r'-(?P<hour>\d\d)(?P<minute>\d\d)(?P<second>\d\d)(?P<zone>Z)',
    # As repozo names its files.  The minute is required: a lone -05 might be an offset.
    r'(?P<year>\d{4})-(?P<month>\d\d)-(?P<day>\d\d)'
    r'-(?P<hour>\d\d)-(?P<minute>\d\d)(?:-(?P<second>\d\d))?',
    r'(?P<year>\d{4})',
    r'(?P<day>\d\d?)(?:st|nd|rd|th)?',
    ZONE,
    r'(?P<name>[a-z][a-z0-9/_+-]+)\.?')


class Time(NamedTuple):
    start: datetime
    has_clock: bool = True      # false for a date alone
    has_seconds: bool = False   # written as a time of day with seconds
    precision: timedelta = MICROSECOND      # the unit of the last digit that was written
    has_zone: bool = True       # a UNIX timestamp needs none


class Unclear(Exception):
    """The text cannot be read with certainty.  The message says what to type instead."""


class Contradiction(Unclear):
    """A tid is followed by a date that is not its own."""


def tid(text: str) -> int:
    """Parse `tid:0x…`, `0x…`, `0x… (date)`, `tid:N`, a UNIX timestamp or a date."""
    return span(text)[0]


def tid_to_keep(text: str) -> int:
    """Parse like `tid`, but return the last tid of a second.  Refuse a time without a zone, and
    one before all transactions: that is a likely mistake, since it would remove everything."""
    last = span(text)[1]
    if is_id(text):
        return last
    if last < tid_at(FIRST_TIME):
        raise ArgumentTypeError(
            '%s is %s, before any transaction: everything would be removed. To do that, give tid:0.'
            ' To give a date, write "2026-12-31 UTC"' % (text, utc(time_of(last))))
    given = _time(_with_ascii_digits(text))
    if not given.has_zone:
        raise ArgumentTypeError(
            '{0!r} has no time zone. Add the zone of the clock that showed this time, as in'
            ' "{1} Europe/Paris", "{1} +01:00" or "{1} UTC". Zope and Plone show local times'
            .format(text, _without_zone(given)))
    return last


def _without_zone(given: Time) -> str:
    """Return the time in a notation that means the same, and that any zone can follow."""
    timespec = 'auto' if given.has_seconds else 'minutes'
    return given.start.replace(tzinfo=None).isoformat(' ', timespec)


def span(text: str, whole_day: bool = False) -> tuple[int, int]:
    """Return the first and the last tid that the text denotes.  A date alone is the start of that
    day, unless `whole_day` is true."""
    advice = USAGE
    try:
        if is_id(text):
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
    return ('%s is in the future. For a local time, give its zone, as in'
            ' "2026-12-31 14:30 +01:00"' % utc(time_of(tid)))


def _with_ascii_digits(text: str) -> str:
    """Strip the text, and convert the digits of other scripts, so that one rule covers them all."""
    return re.sub(r'\d', lambda digit: str(int(digit[0])), text.strip())


# -- ids ------------------------------------------------------------------------------------------
def is_id(text: str) -> bool:
    """Return whether the text is written as a tid, not as a time.  It may still be invalid."""
    return text.lstrip().lower().startswith(('tid:', '0x'))


def check_date(text: str) -> None:
    """Refuse `0x… (date)` if the date is not that of the tid.  Let any other text pass."""
    try:
        _id_with_date(text.strip())
    except Contradiction as error:
        raise ArgumentTypeError('%r is not a TID: %s' % (text, error)) from None
    except (Unclear, ValueError, OverflowError):
        pass


def _id_with_date(text: str) -> int:
    found = re.fullmatch(DATED_ID, text)
    if not found:
        raise ValueError(text)
    number = _id(found['id'])
    given = _date(found['enclosed'] or found['bare'])
    actual = datetime.fromtimestamp(time_of(number), timezone.utc)
    # NEO and ZODB may round the last digit differently.
    if not given.start - MICROSECOND <= actual < given.start + given.precision + MICROSECOND:
        raise Contradiction('the time of %s is %s. Give either the tid or the date'
                            % (found['id'], moment(number) or 'undefined'))
    return number


def _id(text: str) -> int:
    if re.fullmatch(DATED_ID, text):
        return _id_with_date(text)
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
    # `float` would skip the underscore of 20270104_02.
    if re.fullmatch(COMPACT_DATE + r'(_\d\d|_?\d{4}|_?\d{6}(\.\d+)?)?', text):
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
    _check_notation(text, seconds)
    if not text.isdecimal():
        return
    if may_be_date(text, time.time()):
        raise Unclear('it may be a date or a UNIX timestamp. Write the date as in'
                      ' "2026-12-31 14:30 UTC", or the timestamp as %s.0' % text)
    if len(text) in (13, 16):
        raise Unclear('a UNIX timestamp is in seconds, such as %s.%s' % (text[:10], text[10:]))
    if len(text) == 18:
        raise Unclear('for a decimal tid, write tid:' + text)


def _check_notation(text: str, seconds: float) -> None:
    """Refuse a date that only the leniency of `float` turns into a number."""
    whole = re.split('[.eE]', text.lstrip('+-'))[0]
    if '_' in whole:
        is_doubtful = not re.fullmatch(r'\d{1,4}(_\d{3})+', whole)      # not groups of thousands
    elif re.fullmatch(r'[1-9]\d*(\.\d+)?|\+?\d(\.\d*)?[eE].*', text):   # as programs print numbers
        is_doubtful = False
    else:
        # A sign, a leading zero, a final period or an exponent does not make a date a timestamp.
        is_doubtful = may_be_date('%d' % seconds, time.time())
    if is_doubtful:
        raise Unclear('it may be a date or a UNIX timestamp. Write the date as in'
                      ' "2026-12-31 14:30 UTC", or the timestamp as %r' % seconds)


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
    for word in _words(_unwrapped(text)):
        found = _fields(word)
        if found.keys() & fields.keys():
            raise ValueError(word)
        fields.update(found)
    if not {'year', 'month', 'day'} <= fields.keys():
        raise ValueError('no date')
    carry = timedelta()
    if fields.get('second') == '60' and fields.get('fraction') == '000000':
        # ZODB's TimeStamp rounds the seconds without changing the minute.
        fields['second'] = '00'
        carry = MINUTE
    start = datetime(
        year=int(fields['year']),
        month=int(fields['month']),
        day=int(fields['day']),
        hour=_hour(fields),
        minute=int(fields.get('minute', 0)),
        second=int(fields.get('second', 0)),
        microsecond=int(fields.get('fraction', '')[:6].ljust(6, '0')),
        tzinfo=_zone(fields.get('zone', 'UTC')))
    if 'weekday' in fields:
        _check_weekday(start.date(), fields['weekday'])
    start += carry
    if 'hour' in fields:
        _check_clock_change(start)
    return Time(start, has_clock='hour' in fields, has_seconds='second' in fields,
                precision=_precision(fields), has_zone='zone' in fields)


def _unwrapped(text: str) -> str:
    """Remove what surrounds a pasted time, and split the date of an access log into words."""
    for opening, closing in WRAPPERS:
        if text.startswith(opening) and text.endswith(closing):
            text = text.removeprefix(opening).removesuffix(closing)
    if re.match(ACCESS_LOG_DATE, text) and re.search(r'[+-]\d\d50$', text):
        raise Unclear("Zope's access log writes half an hour as 50. End the offset with 30")
    return re.sub(ACCESS_LOG_DATE, r'\1 \2 \3 ', text)


def _hour(fields: dict[str, str]) -> int:
    hour = int(fields.get('hour', 0))
    if 'half_day' not in fields:
        return hour
    if not 1 <= hour <= 12:
        raise Unclear('am and pm need a time from 1:00 to 12:59')
    if fields['half_day'].lower() == 'p':
        return hour % 12 + 12
    return hour % 12


def _precision(fields: dict[str, str]) -> timedelta:
    if 'second' in fields:
        decimals = len(fields.get('fraction', '')[:6])
        return timedelta(seconds=10 ** -decimals)
    if 'hour' in fields:
        return MINUTE
    return DAY


def _check_clock_change(start: datetime) -> None:
    """Refuse a local time that a change of the clocks skips or repeats."""
    after = start.replace(fold=1)
    if start.utcoffset() == after.utcoffset():
        return
    if start.timestamp() < after.timestamp():
        problem = 'occurs twice in %s, because the clocks go back' % start.tzinfo
    else:
        problem = 'does not exist in %s, because the clocks go forward' % start.tzinfo
    raise Unclear('this time %s. Instead of the zone, give the offset: %s before the change, or %s'
                  ' after it' % (problem, start.strftime('%z'), after.strftime('%z')))


def _words(text: str) -> Iterator[str]:
    for word in text.replace(', ', ' ').replace(' at ', ' ').split():
        if re.match(r'\d{8}T\d{4}', word):      # on its own, that 1430 would be a year
            yield word
        else:
            yield from re.split(r'(?<=\d)T(?=\d)', word)


def _fields(word: str) -> dict[str, str]:
    for part in PARTS:
        if found := re.fullmatch(part, word, re.IGNORECASE):
            fields = {name: value for name, value in found.groupdict().items() if value is not None}
            if 'name' in fields:
                return _named(fields['name'])
            return fields
    raise ValueError(word)


def _named(name: str) -> dict[str, str]:
    """Parse the name of a month, a weekday or a time zone."""
    if name.upper() in ('UTC', 'UCT', 'GMT'):
        return {'zone': 'UTC'}
    if len(name) < 3:       # Ma may be March or May, but GB is a zone
        return {'zone': _zone_name(name)}
    for month in range(1, 13):
        if month_name[month].lower().startswith(name.lower()):
            return {'month': str(month)}
    for weekday in day_name:
        if weekday.lower().startswith(name.lower()):
            return {'weekday': weekday}
    if re.fullmatch(ZONE_ABBREVIATION, name):   # CST is a zone of China, Cuba and Chicago
        raise Unclear('instead of %s, give the offset from UTC, as in "2026-12-31 14:30 +01:00"'
                      % name)
    return {'zone': _zone_name(name)}


def _zone_name(name: str) -> str:
    """Return the name as the time zone database spells it."""
    known = {each.lower(): each for each in available_timezones()
             if each[0].isupper() and not re.fullmatch(ZONE_ABBREVIATION + '|Factory', each)}
    key = US_ZONES.get(name.lower(), name).lower()
    if key in known:
        return known[key]
    if not re.fullmatch('[A-Za-z]+/[A-Za-z].*', name):
        raise ValueError(name)
    if not known:
        raise Unclear('this machine has no time zone database. Install the package tzdata, or give'
                      ' the offset instead of %s, as in "2026-12-31 14:30 +01:00"' % name)
    raise Unclear("%s is not in this machine's time zone database. Give a zone such as"
                  ' Europe/Paris, or the offset, as in "2026-12-31 14:30 +01:00"' % name)


def _check_weekday(day: date, weekday: str) -> None:
    actual = day_name[day.weekday()]
    if actual != weekday:
        raise Unclear('%s is a %s. Correct the date, or omit the weekday' % (day, actual))


def _zone(zone: str) -> tzinfo:
    if zone.upper() in ('Z', 'UTC', 'GMT'):
        return timezone.utc
    if found := re.fullmatch(r'(?i)(?:UTC|GMT)?([+-])(\d\d?):?(\d\d)?', zone):
        sign, hours, minutes = found.groups('00')
        return _offset('%s%s:%s' % (sign, hours.zfill(2), minutes))
    return ZoneInfo(zone)


def _offset(zone: str) -> timezone:
    digits = zone[1:].replace(':', '')
    minutes = int(digits[2:])
    offset = timedelta(hours=int(digits[:2]), minutes=minutes)
    if zone[0] == '-':
        offset = -offset
    if minutes >= 60 or not WESTMOST <= offset <= EASTMOST:     # 14:30-15:30 is a range
        raise Unclear('%s is not an offset from UTC. Give one from -12:00 to +14:00' % zone)
    return timezone(offset)
