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
from datetime import datetime, timezone

from ..cluster.ids import moment, tid_at, time_of, utc
from ..protocol.types import MAX_ID
from .dates import DAY, MICROSECOND, SECOND, Time, Unclear, parse_date

FIRST_TIME = 631152000          # 1990: no transaction is older

EXAMPLES = '"2026-12-31 14:30 UTC" or "2026-12-31 14:30 +01:00"'
USAGE = 'give 0x…, tid:N, a UNIX timestamp or a date such as ' + EXAMPLES

# Prometheus prints NEO's timestamps with an exponent.
TIMESTAMP = r'(0|[1-9]\d*)(\.\d+)?|[1-9]\.\d+e\+?\d+'
# No timestamp in seconds has 8, 12 or 14 digits and begins like a date.
DATE_IN_DIGITS = r'(199\d|2\d\d\d)(\d{4}|\d{8}|\d{10}(\.\d+)?)'
# As in `tid_text`, and without the parentheses in ZODB's ConflictError.
DATED_ID = r'(?is)(?P<id>(?:tid:\s*)?0x[0-9a-f]+)(?:\s*\((?P<enclosed>.+)\)|\s+(?P<bare>.+))'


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
    given = _time(text.strip())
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
            first = last = _id(text.strip())
        else:
            given = _time(text.strip())
            first = tid_at(given.start.timestamp())
            last = _last_tid(given, whole_day)
        if 0 <= first and last <= MAX_ID:
            return first, last
    except Unclear as error:
        advice = str(error)
    except (ValueError, OverflowError, OSError):
        pass
    raise ArgumentTypeError('%r is not a valid time or TID: %s' % (text, advice))


def is_future(tid: int, last_tid: int) -> bool:
    """Return whether it is later than now, and than the last transaction, which may be ahead."""
    return bool(tid > max(tid_at(time.time()), last_tid))


def future_text(tid: int) -> str:
    return ('%s is in the future. For a local time, give its zone, as in'
            ' "2026-12-31 14:30 +01:00"' % utc(time_of(tid)))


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
    given = parse_date(found['enclosed'] or found['bare'])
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
    if re.fullmatch('0[0-9a-fA-F]{15}', text):
        raise Unclear('for a hexadecimal tid, write 0x' + text)
    if re.fullmatch(DATE_IN_DIGITS, text) or not re.fullmatch(TIMESTAMP, text, re.ASCII):
        return parse_date(text)
    seconds = float(text)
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
                      ' "2026-12-31 14:30 UTC", or the timestamp as %s.0' % text)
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
        parse_date('%s %s:00' % (digits[:8], digits[8:10]))
    except ValueError:
        return False
    return True
