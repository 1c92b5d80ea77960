"""Parses dates in ISO 8601, and as Zope, NEO, repozo and `date` print them."""
import re
from calendar import day_name
from contextlib import suppress
from datetime import UTC, date, datetime, timedelta, timezone, tzinfo
from typing import NamedTuple
from zoneinfo import ZoneInfo, available_timezones

MICROSECOND = timedelta(microseconds=1)
SECOND = timedelta(seconds=1)
MINUTE = timedelta(minutes=1)
DAY = timedelta(days=1)
WESTMOST = timedelta(hours=-12)         # the offsets of real time zones
EASTMOST = timedelta(hours=14)
OFFSET_EXAMPLE = '"2026-12-31 14:30 +01:00"'

# `fromisoformat` cannot get the text as it is: it takes any character for the T, so that
# 2026-12-31+01:00 would be one o'clock.  Zope does not pad seconds that have a fraction.
NOTATION = re.compile(r'''
    (?P<day>.+?)
    (?: (?: [ T] | (?<=/\d{4}): )       # an access log has a colon after the year
        (?P<hour>[01]?\d|2[0-3]) : (?P<minute>\d\d)
        (?: : (?P<second>\d\d|\d(?=\.)) (?: [.,] (?P<fraction>\d+) )? )?
        (?: [ ]? (?P<half_day>[ap]m)\b )? )?
    (?: (?(hour)[ ]?|[ ]) (?P<zone>[a-z]\S*|[+-]\d\d(?::?\d\d)?) )?
    (?(hour) (?P<year>[ ]\d{4})? )      # `date` prints it last
    ''', re.VERBOSE | re.IGNORECASE)
# Times without colons, as in the names of files.  After a dash, 05 or 0500 might be an offset.
STAMPS = (r'(\d{8})[T_]?(\d\d)(\d\d)(\d\d)?(?!\d)',
          r'(\d{8})_(\d\d)(?= |$)',
          r'(\d{8}|\d{4}-\d\d-\d\d)-(\d\d)(\d\d)(\d\d)(?=[ Z]|$)',
          r'(\d{4}-\d\d-\d\d)-(\d\d)-(\d\d)(?:-(\d\d))?(?=[ Z]|$)')
COMPACT_DAY = r'(199\d|2\d\d\d)\d{4}'
DAY_FORMATS = ('%Y-%m-%d', '%Y/%m/%d', '%d.%m.%Y', '%d/%b/%Y', '%b %d %Y', '%b. %d %Y', '%B %d %Y',
               '%d %b %Y', '%d %B %Y')
# Around a time after a tid, in an access log, in JSON, and in the repr of Zope's DateTime.
WRAPPERS = (('(', ')'), ('[', ']'), ('"', '"'), ("DateTime('", "')"))
ACCESS_LOG_HALF_HOUR = r'\d\d/[A-Za-z]{3}/\d{4}:.*[+-]\d\d50'

# Zope's GMT+1 is east of Greenwich, like +01:00.  The zone Etc/GMT+1 is west of it.
OFFSET = r'(?i)(?:UTC|GMT)?([+-])(\d\d?)(?::?(\d\d))?'
ZONE_ABBREVIATION = '[A-Z]{2,4}T'
# Zope prints these names on American servers.  Debian 13 has them only in tzdata-legacy.
US_ZONES = {'us/eastern': 'America/New_York', 'us/central': 'America/Chicago',
            'us/mountain': 'America/Denver', 'us/pacific': 'America/Los_Angeles'}


class Time(NamedTuple):
    start: datetime
    has_clock: bool = True      # false for a date alone
    has_seconds: bool = False   # written as a time of day with seconds
    precision: timedelta = MICROSECOND      # the unit of the last digit that was written
    has_zone: bool = True       # a UNIX timestamp needs none


class Unclear(Exception):
    """The text cannot be read with certainty.  The message says what to type instead."""


def parse_date(text: str) -> Time:
    """Parse a date, with or without a time of day.  Without a zone, it is in UTC.  Raises Unclear,
    or ValueError if the text is no date."""
    text = _simplified(text)
    found = NOTATION.fullmatch(text)
    if found is None or not text.isascii():
        raise ValueError(text)
    day = _day(found['day'] + (found['year'] or ''))
    start = _naive_time(day, found).replace(tzinfo=_zone(found['zone'] or 'UTC'))
    if found['hour']:
        _check_clock_change(start)
    return Time(start, has_clock=bool(found['hour']), has_seconds=bool(found['second']),
                precision=_precision(found), has_zone=bool(found['zone']))


def _simplified(text: str) -> str:
    """Remove what surrounds a pasted time, and give its time of day colons."""
    for opening, closing in WRAPPERS:
        if text.startswith(opening) and text.endswith(closing):
            text = text.removeprefix(opening).removesuffix(closing)
    if re.fullmatch(ACCESS_LOG_HALF_HOUR, text):
        raise Unclear("Zope's access log writes half an hour as 50. End the offset with 30")
    text = ' '.join(text.replace(', ', ' ').replace(' at ', ' ').split())
    for stamp in STAMPS:
        if found := re.match(stamp, text):
            day, *clock = filter(None, found.groups())
            if len(clock) == 1:
                clock.append('00')
            return '%s %s%s' % (day, ':'.join(clock), text[found.end():])
    return text


def _day(text: str) -> date:
    first_word, _, rest = text.partition(' ')
    for weekday in day_name:
        if first_word.title() in (weekday, weekday[:3]):
            day = _day(rest)
            _check_weekday(day, weekday)
            return day
    if re.fullmatch(COMPACT_DAY, text):
        return date.fromisoformat(text)
    for day_format in DAY_FORMATS:
        with suppress(ValueError):
            return datetime.strptime(text, day_format).date()
    raise ValueError(text)


def _check_weekday(day: date, weekday: str) -> None:
    actual = day_name[day.weekday()]
    if actual != weekday:
        raise Unclear('%s is a %s. Correct the date, or omit the weekday' % (day, actual))


def _naive_time(day: date, found: re.Match[str]) -> datetime:
    parts = found.groupdict('00')
    minute = '%sT%02d:%s' % (day, _hour(found), parts['minute'])
    if (parts['second'], parts['fraction']) == ('60', '000000'):
        # ZODB's TimeStamp rounds the seconds without changing the minute.
        return datetime.fromisoformat(minute) + MINUTE
    return datetime.fromisoformat('%s:%02d.%s' % (minute, int(parts['second']), parts['fraction']))


def _hour(found: re.Match[str]) -> int:
    hour = int(found['hour'] or 0)
    if not found['half_day']:
        return hour
    if not 1 <= hour <= 12:
        raise Unclear('am and pm need a time from 1:00 to 12:59')
    if found['half_day'].lower() == 'pm':
        return hour % 12 + 12
    return hour % 12


def _precision(found: re.Match[str]) -> timedelta:
    if found['second']:
        decimals = min(len(found['fraction'] or ''), 6)
        return timedelta(seconds=10 ** -decimals)
    if found['hour']:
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


def _zone(text: str) -> tzinfo:
    if text.upper() in ('Z', 'UTC', 'UCT', 'GMT'):
        return UTC
    if found := re.fullmatch(OFFSET, text):
        return _offset(*found.groups('00'))
    if re.fullmatch(ZONE_ABBREVIATION, text):   # CST is a zone of China, Cuba and Chicago
        raise Unclear('an abbreviation such as %s can mean several zones. Write the time as in'
                      ' "2026-12-31 14:30 Europe/Paris", %s or "2026-12-31 14:30 UTC"'
                      % (text, OFFSET_EXAMPLE))
    return ZoneInfo(_zone_name(text))


def _offset(sign: str, hours: str, minutes: str) -> timezone:
    offset = timedelta(hours=int(hours), minutes=int(minutes))
    if sign == '-':
        offset = -offset
    if int(minutes) >= 60 or not WESTMOST <= offset <= EASTMOST:    # 14:30-15:30 is a range
        raise Unclear('%s%s:%s is not an offset from UTC. Give one from -12:00 to +14:00'
                      % (sign, hours, minutes))
    return timezone(offset)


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
                      ' the offset instead of %s, as in %s' % (name, OFFSET_EXAMPLE))
    raise Unclear("%s is not in this machine's time zone database. Give a zone such as"
                  ' Europe/Paris, or the offset, as in %s' % (name, OFFSET_EXAMPLE))
