"""When a retry reserves after the first loss."""
import pytest

from ...client.session.first_retries import PROBE, SAMPLE, FirstRetries


@pytest.mark.parametrize('outcomes, cpu_seconds, skipped', [
    ('L' * SAMPLE, 0.5, PROBE - 1),
    ('L' * SAMPLE, 0.01, 0),
    ('LLL', 0.5, 0),
    ('LLW' * SAMPLE, 0.5, 0),
    ('L' * 100 + 'WW', 0.5, 0)])
def test_only_futile_and_costly_first_retries_are_skipped(outcomes: str, cpu_seconds: float,
                                                          skipped: int) -> None:
    retries = FirstRetries()
    for outcome in outcomes:
        retries.add(has_lost=outcome == 'L')
    assert sum(retries.skip(1.0, cpu_seconds) for _ in range(PROBE)) == skipped
