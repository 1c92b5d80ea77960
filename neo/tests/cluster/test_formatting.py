"""Ranges, durations and sizes in messages."""
from neo.cluster.formatting import duration, ranges, rows_text, size_text


def test_ranges() -> None:
    assert (rows_text([4]), rows_text([1, 2, 3, 7])) == ('partition 4', 'partitions 1-3, 7')
    assert (ranges([0, 1, 3], 2), ranges([0, 1, 3, 5], 2)) == ('0-1, 3', '0-1, 3, …')


def test_durations() -> None:
    assert [duration(it) for it in (0, 59.9, 61, 3661.5, 72 * 3600)] == [
        '0 s', '59 s', '1 min', '1 h 1 min', '3 days']


def test_sizes() -> None:
    assert [size_text(it) for it in (1023, 1536, 2 ** 20 - 1)] == [
        '1023 bytes', '1.5 KiB', '1.0 MiB']
    assert [size_text(it, decimal=True) for it in (999, -1500, 10 ** 19)] == [
        '999 B', '-1.5 kB', '10000.0 PB']
