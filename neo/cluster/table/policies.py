"""The settings by which a cluster looks after itself (docs/policies.md)."""
import re
from typing import NamedTuple

from ...protocol.types import NO_POLICIES, Policies
from ..formatting import count
from .blob_settings import why_invalid

UNITS = {'s': 1, 'm': 60, 'h': 3600, 'd': 86400, 'w': 7 * 86400}
WORDS = {'s': 'second', 'm': 'minute', 'h': 'hour', 'd': 'day', 'w': 'week'}
UNIT_NAMES = {name: unit for unit, word in WORDS.items() for name in (unit, word, word + 's')} | {
    'sec': 's', 'min': 'm', 'mins': 'm'}
MONTH, YEAR = 30, 365           # days, in advice
LONGEST = 10000 * UNITS['d']
REBUILD_AFTER, CHECK_EVERY = 'rebuild-after', 'check-every'
KEEP_HISTORY, COLLECT_EVERY = 'keep-history', 'collect-every'
PLACEHOLDERS = 'this database is a copy made with --no-blobs: its blobs are empty placeholders'
BLOB_GRACE = 'blob-grace'
MAINTENANCE_LEFT, REPLACES = 'maintenance_seconds', 'replacement_due_seconds'   # figures
NEW_CLUSTER = NO_POLICIES._replace(rebuild_after=15 * UNITS['m'], check_every=7 * UNITS['d'],
                                   prunes=True)


class Policy(NamedTuple):
    """A setting whose value is a number of seconds, or None: the word `off`."""
    name: str
    off: str
    example: str
    shortest: int = 1

    @property
    def field(self) -> str:
        return self.name.replace('-', '_')

    @property
    def syntax(self) -> str:
        return 'DURATION|%s%s' % ('0|' * (not self.shortest), self.off)

    def of(self, policies: Policies) -> int | None:
        seconds: int | None = getattr(policies, self.field)
        return seconds

    def active(self, policies: Policies) -> int | None:
        """Return the value, or None while the policy is suspended."""
        return None if self.name in policies.suspended else self.of(policies)

    def changed(self, policies: Policies, seconds: int | None) -> Policies:
        """Return the policies with this value, which also ends a suspension."""
        values: dict[str, int | None] = {self.field: seconds}
        return policies._replace(**values)._replace(     # type: ignore[arg-type]
            suspended=tuple([name for name in policies.suspended if name != self.name]))

    def allows(self, seconds: int | None) -> bool:
        return seconds is None or self.shortest <= seconds <= LONGEST

    def parse(self, text: str) -> int | None:
        """Raise ValueError, with an example, unless the text is a value of this policy."""
        if text.lower() == self.off:
            return None
        seconds = 0 if text == '0' else seconds_in(text)
        if seconds is None or not self.allows(seconds):
            raise ValueError(self.refusal(repr(text)) + months_advice(text))
        return seconds

    def refusal(self, value: str) -> str:
        return ('%s is not a value of %s: use `%s`, %sor a duration from 1s to %s, such as %s' % (
            value, self.name, self.off, '`0`, ' * (not self.shortest), period_text(LONGEST),
            self.example))

    def text(self, seconds: int | None) -> str:
        """Return the value as commands and JSON have it."""
        return self.off if seconds is None else period_text(seconds)

    def words(self, seconds: int | None) -> str:
        return self.off if seconds is None else period_words(seconds)


POLICIES = {policy.name: policy for policy in (
    Policy(REBUILD_AFTER, 'never', '15min'),
    Policy(CHECK_EVERY, 'never', '7d'),
    Policy(KEEP_HISTORY, 'all', '7d', shortest=0),
    Policy(COLLECT_EVERY, 'never', '7d'),
)}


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


def ambiguity(text: str) -> str | None:
    """Return a warning if this valid duration has the unit `m`, which people use for months too."""
    found = re.fullmatch(r'0*([1-9][0-9]*) ?m', text)
    return found and '%s means %s, not months%s; for minutes without this warning, write %smin' % (
        text, count(int(found[1]), 'minute'), months_advice(text), found[1])


def period_words(seconds: int) -> str:
    """Format seconds exactly, for people: `6 minutes`, `7 days` or `0`."""
    text = period_text(seconds)
    return count(int(text[:-1]), WORDS[text[-1]]) if seconds else text


def period_text(seconds: int) -> str:
    """Format seconds exactly, as `seconds_in` reads them."""
    unit = next(unit for unit in 'dhms' if not seconds % UNITS[unit])
    return '%d%s' % (seconds // UNITS[unit], unit) if seconds else '0'


def for_restore(policies: Policies) -> Policies:
    """Return the policies with those suspended that would remove restored data."""
    return policies._replace(suspended=tuple([
        name for name in (KEEP_HISTORY, COLLECT_EVERY) if POLICIES[name].of(policies) is not None]))


def are_valid(policies: Policies) -> bool:
    if not all(policy.allows(policy.of(policies)) for policy in POLICIES.values()):
        return False
    has_valid_blobs = why_invalid(policies.blobs) is None and 0 < policies.blobs.grace <= LONGEST
    return has_valid_blobs and set(policies.suspended) <= set(for_restore(policies).suspended)


def settings_text(policies: Policies) -> str:
    """Return all settings, for people."""
    return ', '.join([*['%s %s' % (name, policy.words(policy.of(policies)))
                        for name, policy in POLICIES.items()],
                      'pack-metadata %s' % str(policies.prunes).lower()])


def removes_history(policies: Policies) -> bool:
    """Return whether the cluster may pack without a command."""
    return policies.keep_history is not None or policies.collect_every is not None
