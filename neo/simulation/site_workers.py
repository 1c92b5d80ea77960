"""`collect-every` in the two-site simulation: real workers collect what object 0 no longer lists.
"""
from random import Random
from types import SimpleNamespace
from typing import Any

from msgpack import unpackb
from ZODB.utils import p64

from ..client.exception import NoObject, NoRevision
from ..client.packing.collector import ROOT
from ..jobs.collect_every.collectors import Chunks, Sparing, Unattended
from ..jobs.collect_every.job import NoRoot
from ..protocol.packets import Collect
from ..protocol.types import CHUNKS, MAX_ID
from .collect_every import NAME, TreeJob, Workers
from .collecting import Calls, Trees
from .inventory import SIZE


class SiteWorkers(Workers):

    def __init__(self, sim: Any, site: str) -> None:
        trees = Trees(Random(site))
        trees.oids = [ROOT]
        super().__init__(sim, trees, [], name=NAME + site)

    def _make_job(self, calls: Any, job: Collect) -> TreeJob:
        calls.delivery = SimpleNamespace(deliver=lambda: None)
        return InventoryJob(calls, self, job)


class InventoryJob(TreeJob):

    def _chunk_collector(self, access: Calls, history: Any, say: Any) -> Unattended:
        return KeepingChunks(access, history, say)

    def _object_collector(self, access: Calls, history: Any, say: Any) -> Sparing:
        return Sparing(access, history, _references, say)

    def _check_root(self) -> None:
        try:
            self._access.run(lambda core: core.load_before(ROOT, MAX_ID))
        except (NoObject, NoRevision):
            raise NoRoot from None


class KeepingChunks(Chunks):
    """Only completes an interrupted collection: the chunks of this workload belong to no blob."""

    def _described(self, records: list[Any]) -> Any:
        return super()._described([record for record in records if record.oid < CHUNKS])


def _references(data: bytes) -> list[bytes]:
    listed = () if len(data) == SIZE else unpackb(data)
    return [p64(oid) for oid, _, content in listed if content is not None]
