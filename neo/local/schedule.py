"""When a weekly job is due."""
from datetime import datetime, timedelta


def next_run(now: datetime, at: str) -> datetime:
    """Return the first local time after `now` that is `at`, such as `Sun 05:00`."""
    weekday, clock = at.split()
    today = datetime.combine(now, datetime.strptime(clock, '%H:%M').time())
    return next(due for due in [today + timedelta(days) for days in range(8)]
                if due > now and weekday == due.strftime('%a'))
