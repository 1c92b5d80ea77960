"""Counts of the reads that a storage serves, for the primary."""
from collections.abc import Collection
from typing import TYPE_CHECKING

from ..cluster.activity import NONE
from ..cluster.node import Peer, handles
from ..protocol.packets import TellActivity
from ..protocol.types import Loaded, NodeKind

if TYPE_CHECKING:
    from .node import Storage


class Activity:
    """The counts since the primary last asked."""

    __slots__ = 'objects', 'bytes'

    def __init__(self) -> None:
        self.objects = self.bytes = 0

    def add(self, data: bytes, ahead: Collection[Loaded]) -> None:
        self.objects += 1
        self.bytes += len(data)
        if ahead:
            self.add_some(ahead)

    def add_some(self, loaded: Collection[Loaded]) -> None:
        self.objects += len(loaded)
        self.bytes += sum([len(it.data) for it in loaded])


@handles(TellActivity, sender=NodeKind.MASTER)
def report_activity(node: 'Storage', peer: Peer, packet: TellActivity, request_id: int) -> None:
    done, node.activity = node.activity, Activity()
    node.answer(peer, request_id, TellActivity.Answer(
        NONE, NONE, 0, 0, done.objects, done.bytes, ()))
