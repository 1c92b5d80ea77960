"""The volume of the first of three members, as its nodes and its supervisor leave it."""
from contextlib import closing
from pathlib import Path

from ...cluster.addresses import parse
from ...cluster.table.partition_table import PartitionTable
from ...master.leading.state import State
from ...protocol.types import Address, CellState, Listed, Member
from ...runtime.daemon.statefile import StateFile
from ...scripts.server_processes import parser
from ...server import settings
from ...server.settings import Settings
from ...server.supervision.group import in_effect
from ...server.volume import DATABASE, STATE, Volume

OWN = '127.0.0.1:10100'
OTHERS = '127.0.0.1:10200 127.0.0.1:10300'
THREE = OWN + ' ' + OTHERS
SITE = b'site' * 4
MEMBERS = tuple(Member(id, id.encode() * 8, id, Address('127.0.0.1', port) if port else None, True)
                for id, port in [('M1', 10100), ('M2', 10200), ('M3', 10300), ('M4', None)])


def save_cluster(volume: Volume, masters: str = 'M1 M2 M3', replicas: int = 1,
                 is_committed: bool = True, listed: str = '') -> None:
    """`listed` has the addresses that the cluster has stored for its masters."""
    (volume.path / DATABASE).write_bytes(b'data')
    addresses = [Address(*parse(word, 0)) for word in listed.split()]
    table = PartitionTable(1, 1, replicas, [{'S1': CellState.UP_TO_DATE}], masters.split(),
                           listed=map(Listed, masters.split(), addresses))
    with closing(StateFile(str(volume.path / STATE))) as file:
        state = State(file, 'main', b'i' * 16)
        state.put(cluster_id=SITE, table=table.pack())
        state.put(members=MEMBERS)
        if is_committed:
            state.put(in_force=table.pack())
        state.commit()


def start_with(volume: Volume, masters: str, backup: Path | None = None) -> Settings:
    """Change the volume as a start with this list does."""
    words = ['--dir', str(volume.path), '-c', 'main', '-b', OWN, '--masters', masters]
    if backup:
        words += ['--backup', str(backup)]
    found, _ = settings.read(parser().parse_args(words))
    volume.note_list(has_several=len(found.masters) > 1)
    volume.write_conf(in_effect(found, volume).conf())
    return found


def run_alone(volume: Volume) -> None:
    start_with(volume, OWN)
    save_cluster(volume, 'M1', replicas=0)
