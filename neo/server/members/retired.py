"""The volumes that `neoctl scale-down` retires, as noted on the volume that stays
(docs/design/members.md, "Back to one server")."""
import json
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ...disk import replace_file
from ...protocol.limits import MAX_MASTERS
from ..volume import SavedCluster

FILE = 'retired.json'


class Retired(NamedTuple):
    identities: tuple[bytes, ...] = ()          # of their masters
    hosts: tuple[str, ...] = ()


class RetiredNote:
    """The command writes it before it drops a node, because it may be killed right afterwards.  So
    the note counts only while the committed table shows that the command has done its work."""

    def __init__(self, directory: Path) -> None:
        self._path = directory / FILE

    def of(self, cluster: SavedCluster) -> Retired:
        """Return the volumes that the cluster no longer needs."""
        staying, retired = self._read(cluster)
        return retired if staying == set(cluster.voters) else Retired()

    def add(self, cluster: SavedCluster, staying: set[str], more: Retired) -> None:
        """`staying` has the ids of this server's master and storage.  Raises OSError."""
        _, known = self._read(cluster)
        identities = [identity.hex() for identity in (*more.identities, *known.identities)]
        content = {'subject': _subject(cluster), 'staying': sorted(staying),
                   'identities': _first(identities), 'hosts': _first([*more.hosts, *known.hosts])}
        replace_file(self._path, json.dumps(content).encode())

    def _read(self, cluster: SavedCluster) -> tuple[set[str], Retired]:
        with suppress(OSError, ValueError, TypeError, KeyError):
            content = json.loads(self._path.read_bytes())
            if content['subject'] == _subject(cluster):
                identities = tuple(map(bytes.fromhex, content['identities']))
                return set(content['staying']), Retired(identities, tuple(content['hosts']))
        return set(), Retired()


def _subject(cluster: SavedCluster) -> list[str]:
    """A forced start also leaves one server, but the others may then have commits that it lacks."""
    return [id.hex() for id in (cluster.id or b'', *cluster.left_timelines)]


def _first(values: list[str]) -> list[str]:
    return [*dict.fromkeys(values)][:MAX_MASTERS]
