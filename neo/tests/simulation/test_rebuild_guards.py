"""A replaced disk during an outage of most other storages."""
from .rebuild_site import MASTERS, PERIOD, Site


def test_one_replaced_disk_does_not_hide_an_outage() -> None:
    site = Site(5, partitions=1, **MASTERS)
    site.lose('S3', 'S4', 'S5')
    site.swap('S2')
    site.run_for(PERIOD + 5)
    assert site.table.rows[0].keys() == site.placement[0].keys()
    assert site.report()['problem'].endswith('while most storages are away')
