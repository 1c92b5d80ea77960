"""The setting `pack-gc`, and who has decided it (docs/design/history.md, "Databases that refer to
each other").

The table has the setting, so that backups, standbys and NEO 2.9 keep it.  Two notes add that an
operator has turned it on, or which mounted database has turned it off.
"""
from ....cluster.formatting import printable
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.notes.declared import CHOSEN_PACK_GC, MOUNTED_DATABASE, Flag, MountedDatabase
from ....cluster.table.partition_table import PartitionTable
from ....protocol.limits import MAX_NAME
from ....protocol.packets import SetPackGc
from ....protocol.types import NodeKind
from ...announcements import ordered
from ...notes import Notes
from ..parts import MasterWithServing

COLLECTS = 'packs remove unreferenced objects'
KEEPS = 'packs remove old revisions only, and keep unreferenced objects'


@handles(SetPackGc, sender=(NodeKind.ADMIN, NodeKind.CLIENT))
def set_pack_gc(master: MasterWithServing, peer: Peer, packet: SetPackGc, request_id: int) -> None:
    master.status.check_runs()
    table, collects = master.tables.newest, packet.collects
    if collects and peer.kind == NodeKind.CLIENT:
        raise refused('only an operator can enable garbage collection: neoctl set pack-gc true')
    was_chosen = master.notes.first(CHOSEN_PACK_GC) is not None
    if packet.mounted and table.collects and was_chosen:
        master.answer(peer, request_id, SetPackGc.Answer(COLLECTS))
        return

    text = COLLECTS if collects else KEEPS
    if packet.mounted:
        name = printable(packet.mounted)[:MAX_NAME]
        master.notes.put(MOUNTED_DATABASE, MountedDatabase(name))
        text += ', to which the database `%s` may refer' % name
    if collects:
        master.notes.put(CHOSEN_PACK_GC, Flag())
        master.notes.put(MOUNTED_DATABASE)
    else:
        master.notes.put(CHOSEN_PACK_GC)
    if table.follows and peer.kind == NodeKind.ADMIN:
        text = ('this does not change cluster %s, whose packs this standby repeats: set it there'
                ' too. Once this cluster is promoted, %s' % (table.upstream.cluster, text))
    answer = SetPackGc.Answer(text)

    # A new choice needs a table too, which makes its note durable.
    if collects == table.collects == master.tables.in_force.collects == was_chosen:
        master.answer(peer, request_id, answer)
        return
    ordered(master, peer, '%s', answer.message)
    # Once this is answered, no client requests garbage collection.
    master.serving.commands.write(peer, request_id, table.with_collection(collects), answer,
                                  told=None if collects else master.members.clients)


def mounted_database(notes: Notes, table: PartitionTable) -> str:
    """Return the name of the database for whose sake packs keep garbage, or ''."""
    noted = notes.first(MOUNTED_DATABASE)
    if noted is None or table.collects:
        return ''
    return noted.name[:MAX_NAME]
