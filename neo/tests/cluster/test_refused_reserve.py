"""A node whose certificate is refused counts neither as a copy nor as a voter."""
import pytest

from neo.cluster.monitoring.summary import may_lose

from .test_health import described


@pytest.mark.parametrize('ids', ['S3', 'M2 M3'])
def test_refused_nodes_are_no_reserve(ids: str) -> None:
    found = described('S1 S2,S2 S3,S3 S4,S4 S5')
    assert may_lose(found) == {'storages': 1, 'machines': 1}
    found.nodes = tuple(node._replace(refused=node.id in ids.split()) for node in found.nodes)
    reserve = may_lose(found)
    assert reserve and reserve['machines'] == 0
