"""The settings by which a cluster looks after itself (docs/operations.md)."""
from typing import NamedTuple

from ...protocol.types import NO_POLICIES, Policies
from ..durations import UNITS, months_advice, period_text, period_words, seconds_in
from .blob_settings import why_invalid

LONGEST = 10000 * UNITS['d']
REBUILD_AFTER, CHECK_EVERY = 'rebuild-after', 'check-every'
KEEP_HISTORY, COLLECT_EVERY = 'keep-history', 'collect-every'
PLACEHOLDERS = 'this database is a copy made with --no-blobs: its blobs are empty placeholders'
BLOB_GRACE = 'blob-grace'
MAINTENANCE_LEFT, REPLACES = 'maintenance_seconds', 'replacement_due_seconds'   # figures
IN_RESERVE = 'storage_in_reserve'       # a figure too
CHOSEN = 'chosen'                       # another: an operator has once turned the policy off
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
        """Return the value as JSON has it."""
        return self.off if seconds is None else period_text(seconds)

    def argument(self, seconds: int | None) -> str:
        """Return the value for `neoctl set`, which may refuse the unit `m`."""
        return self.text(seconds).replace('m', 'min')

    def words(self, seconds: int | None) -> str:
        return self.off if seconds is None else period_words(seconds)


POLICIES = {policy.name: policy for policy in (
    Policy(REBUILD_AFTER, 'never', '15min'),
    Policy(CHECK_EVERY, 'never', '7d'),
    Policy(KEEP_HISTORY, 'all', '7d', shortest=0),
    Policy(COLLECT_EVERY, 'never', '7d'),
)}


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
