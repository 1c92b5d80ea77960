"""A restore and the storages compute the same digests, perhaps with different releases."""
from neo.cluster.records.digests import of_records


def test_records_have_the_digest_of_the_previous_release() -> None:
    records = [(1, 5, 0, bytes(16), b'data', None), (2, 5, 0, bytes(16), None, 3)]
    assert of_records(records) == 0xb48feb6828839943444887f0fc0dffd3
