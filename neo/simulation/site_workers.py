"""`collect-every` in the two-site simulation: real workers collect what object 0 no longer lists.
"""
from random import Random
from typing import Any

from msgpack import unpackb
from ZODB.utils import p64

from ..client.exception import NoObject, NoRevision
from ..client.packing.collector import ROOT
from ..client.packing.unattended import Chunks, Sparing, Unattended
from ..jobs.collect_every.job import NoRoot
from ..protocol.types import CHUNKS, MAX_ID
from .collect_every import NAME, TreeJob, Workers
from .collecting import Trees
from .inventory import SIZE


class SiteWorkers(Workers):

    def __init__(self, sim: Any, site: str) -> None:
        trees = Trees(Random(site))
        trees.oids = [ROOT]
        super().__init__(sim, trees, [], name=NAME + site)
        self.job_class = InventoryJob


class InventoryJob(TreeJob):

    def _chunk_collector(self) -> Unattended:
        return KeepingChunks(self._access, self._history, self._say)

    def _object_collector(self) -> Sparing:
        return Sparing(self._access, self._history, _references, self._say)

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
