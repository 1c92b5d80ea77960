"""Under which timeline the file of a blob is cached."""
from typing import Any

from neo.client.core.blob_timelines import Lineage
from neo.protocol.types import Cut

PARIS, LYON, FIRST, PROMOTED, TRUNCATED = b'paris', b'lyon', b'first', b'promoted', b'truncated'


def cuts(*timelines: bytes) -> Any:
    blank = Cut._make([None] * len(Cut._fields))
    return tuple(blank._replace(history=timeline) for timeline in timelines)


def test_only_the_first_timeline_shares_the_files_of_neo_2_2() -> None:
    lineage = Lineage().joined(PARIS, FIRST, ())
    assert lineage.directory_of(0, 1) == PARIS
    assert lineage.joined(PARIS, FIRST, cuts(TRUNCATED)) == lineage       # announced, not begun
    assert lineage.joined(PARIS, TRUNCATED, cuts(TRUNCATED)).directory_of(1, 1) == TRUNCATED


def test_only_the_common_history_stays_where_it_was_and_only_in_its_era() -> None:
    lineage = Lineage().joined(PARIS, FIRST, ()).continued(0, 10)
    lineage = lineage.joined(LYON, PROMOTED, cuts(PROMOTED))
    assert [lineage.directory_of(0, tid) for tid in (1, 10, 11)] == [PARIS, PARIS, PROMOTED]
    assert lineage.directory_of(1, 10) == PROMOTED
    assert lineage.continued(0, 10) == lineage
    assert len(lineage.continued(0, 11).left) == 2 and len(lineage.continued(1, 5).left) == 1
