"""Kinds of lives: the shape of the live site, and the operations that it goes through."""
from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class Preset:
    """Without `operations`, all are chosen from; without a `shape`, the seed decides it.  `first`
    and `last` run once.  With `hosts`, each machine is a network host, which needs root."""

    operations: str = ''
    first: str = ''
    last: str = ''
    shape: dict[str, Any] = field(default_factory=dict)
    hosts: bool = False


THREE_MACHINES = {'masters': 3, 'storages': 3, 'replicas': 1}
FAULTS = 'kill_daemons stop_daemons freeze_daemons kill_client'
PARTIAL = ('abandon_restore abandon_migration abandon_first_copy abandon_drill restore_in_drill'
           ' abandon_failback abandon_switchover abandon_pack abandon_finalization'
           ' abandon_full_backup rot_before_full_backup move_in_two_passes move_by_snapshot'
           ' unpack_old_copy fill_disks outgrow_disk lose_half_restored_site')

DEFAULT = Preset()
PRESETS = {
    'faults': Preset(FAULTS, last='compare_copies', shape=THREE_MACHINES),
    'hosts': Preset(FAULTS + ' isolate_host cut_links', last='compare_copies',
                    shape=THREE_MACHINES, hosts=True),
    'packs': Preset('pack_under_load', last='pack_all_garbage compare_copies',
                    shape=THREE_MACHINES),
    'forced': Preset('lose_machines', last='compare_copies', shape=THREE_MACHINES),
    'unattended': Preset(
        'lose_disk lose_machine interrupt_machine unmount_disk lose_admin rot_disk',
        first='leave_unattended', last='return_to_site compare_copies',
        shape={**THREE_MACHINES, 'zones': 3}),
    'partial': Preset(PARTIAL + ' follow blob delete undo pack back_up export restart takeover',
                      first='follow', last='compare_copies'),
}
