"""The clusters that a restore has replaced with the one on this volume.  If their volumes return,
this tells which cluster is the site, even without a backup (docs/design/members.md)."""
import json
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from ..disk import replace_file
from ..protocol.limits import MAX_PREDECESSORS

FILE = 'predecessors.json'


class Predecessors:
    """The file names the cluster that it is about, because it stays when the nodes' files move."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE

    def of(self, cluster_id: bytes | None) -> tuple[bytes, ...]:
        if cluster_id is None:
            return ()
        with suppress(OSError, ValueError, TypeError, KeyError):    # the other members have it too
            found = map(bytes.fromhex, json.loads(self._path.read_bytes())[cluster_id.hex()])
            return tuple(other for other in found if len(other) == len(cluster_id))
        return ()

    def add(self, cluster_id: bytes, others: Iterable[bytes]) -> None:
        """Raises OSError."""
        known = self.of(cluster_id)
        new = [other for other in dict.fromkeys(others) if other not in (cluster_id, *known)]
        if new:
            newest = [*known, *new][-MAX_PREDECESSORS:]
            content = {cluster_id.hex(): [other.hex() for other in newest]}
            replace_file(self._path, json.dumps(content).encode())
