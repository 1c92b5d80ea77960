"""Times of day and of the week, for jobs that have no systemd timer."""
from datetime import datetime, timedelta


def next_run(now: datetime, at: str) -> datetime:
    """Return the first local time after `now` at which the clock, and any weekday, is `at`."""
    weekday, _, clock = at.rpartition(' ')
    today = datetime.combine(now, datetime.strptime(clock, '%H:%M').time())
    return next(due for due in [today + timedelta(days) for days in range(8)]
                if due > now and weekday in ('', due.strftime('%a')))
