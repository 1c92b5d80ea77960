"""A field is read from a text only if the peer lacks the field."""
from typing import Any

import pytest

from neo.cluster.monitoring.health import MIGRATING, MIGRATION_IN_USE, UNFINISHED
from neo.cluster.table.sites import IMPORTING
from neo.master.serving.sites.switchover import FINALIZED, STARTING
from neo.protocol.codec import HEADER_SIZE, decode, encode
from neo.protocol.errors import ProtocolError
from neo.protocol.packets import ConditionChanged, DescribeCluster, DescribeSite
from neo.protocol.types import NO_PACK, NO_POLICIES, NO_SITE, JobProblem, SiteReport
from neo.protocol.versions import NEO_2_3, PRESENT
from neo.storage.conditions import LOST_FILES


def received(packet: Any, version: int = NEO_2_3) -> Any:
    return decode(encode(packet, 1, version)[HEADER_SIZE:], version=version)[0]


def description(reason: str, *jobs: JobProblem) -> DescribeCluster.Answer:
    return DescribeCluster.Answer(0, reason, 'test', None, None, (), 0, None, 0, 0, (), (),
                                  jobs=jobs)


def test_lost_files() -> None:
    assert received(ConditionChanged(LOST_FILES)).lacks_files
    assert not received(ConditionChanged(LOST_FILES), PRESENT).lacks_files
    assert received(ConditionChanged('other words', lacks_files=True), PRESENT).lacks_files


@pytest.mark.parametrize('text', [None, 1, b'', ()])
def test_a_text_of_another_type_is_refused(text: Any) -> None:
    with pytest.raises(ProtocolError):
        received(ConditionChanged(text))


def test_a_new_cluster() -> None:
    assert received(description('waiting for `neoctl start`')).awaits_start
    assert not received(description('waiting for 2 more')).awaits_start


def test_migrations() -> None:
    jobs = [JobProblem('migration', text) for text in (UNFINISHED, MIGRATING, MIGRATION_IN_USE)]
    assert [job.is_in_use for job in received(description('', *jobs)).jobs] == [None, False, True]


@pytest.mark.parametrize('obstacle, expected', [
    (IMPORTING, (True, False)), (STARTING, (False, True)), (FINALIZED % 'lyon', (False, True)),
    ('the disk of S1 is full', (False, False))])
def test_obstacles(obstacle: str, expected: tuple[bool, bool]) -> None:
    report = SiteReport('paris', bytes(16), bytes(16), NO_SITE, None, 0, NO_PACK, False,
                        NO_POLICIES, None, None, None, None, obstacle)
    report = received(DescribeSite.Answer(report)).report
    assert (report.is_importing, report.is_transient) == expected
