"""The steps by which a server that ran alone adds the other members.  They are those of neoctl, and
each of them can be repeated.  The primary then makes the copies."""
import time

from ...cluster.formatting import duration, size_text
from ...cluster.monitoring.summary import filling
from ...commands.base.connection import Connection
from ...local.control import TO_STORAGE
from ...protocol.packets import AddStorages, ChangeMasters, DescribeCluster
from ...protocol.types import Address, NodeInfo, NodeKind, NodeState
from ...runtime.ask import NotReady

JOINING = 10.0                  # seconds in which a master that was added gets its vote
POLL = .1


def add_members(admin: Connection, peers: list[tuple[str, int]]) -> None:
    """Raises NoAnswer, which says what is missing."""
    description = admin.describe()
    if description.table is None:
        raise NotReady(description.reason)
    storages = [_storage_of(description, master) for master in peers]
    # Nothing changes until every newcomer could be added.
    for master in peers:
        admin.ask(ChangeMasters(Address(*master), None, True))
    if pending := [node.id for node in storages if node.state == NodeState.PENDING]:
        admin.ask(AddStorages(tuple(pending)))
    for master in peers:
        _add_master(admin, Address(*master))


def _storage_of(description: DescribeCluster.Answer, master: tuple[str, int]) -> NodeInfo:
    host, port = master
    for node in description.nodes:
        is_up = node.state in (NodeState.PENDING, NodeState.RUNNING)
        if node.kind == NodeKind.STORAGE and is_up and node.address == (host, port + TO_STORAGE):
            return node
    raise NotReady('the storage of the server %s has not connected: see the log there' % host)


def _add_master(admin: Connection, address: Address) -> None:
    until = time.monotonic() + JOINING
    while True:
        try:
            if admin.ask(ChangeMasters(address, None, False)).done:
                return
        except NotReady:
            if time.monotonic() > until:
                raise
            time.sleep(POLL)


def progress(description: DescribeCluster.Answer) -> str:
    """Say how far the copies are, or return '' if they are complete."""
    storages = filling(description)
    if not storages:
        return ''
    text = 'making the copies: %s copied, %d copies of partitions to go' % (
        size_text(sum(storage['bytes'] or 0 for storage in storages)),
        sum(storage['rows'] for storage in storages))
    if seconds := max(storage['seconds'] or 0 for storage in storages):
        text += ', about %s left' % duration(seconds)
    return text
