"""A primary that changes its role and its timeline, with peers that answer at once."""
from typing import Any

from neo.protocol import packets
from neo.protocol.types import (NO_PACK, ClusterState, Imported, Incomplete, Lag, Pack, RestorePlan,
                                RowTid, Upstream)

from .conversation import grant
from .timed import Timed

PARIS = Upstream('paris', b'p' * 16, b'h' * 16, None, None)


class Branching(Timed):

    def __init__(self) -> None:
        super().__init__()
        self.delay(packets.RequestTerm)

    def report(self) -> Any:
        self.client.say(packets.DescribeSite())
        return self.client.last(packets.DescribeSite.Answer)[0].report

    def reason(self) -> Incomplete:
        return Incomplete(self.report().incomplete)

    def settle(self) -> None:
        """Commit the pending tables.  After a branch point, recover on the new timeline."""
        master = self.talk.node
        history = master.cluster.history
        last = self.serving.transactions.last_told
        self.answer_all()
        if master.phase == ClusterState.RUNNING:
            return
        table = self.tables.newest.pack()
        self.answers[packets.Settle] = packets.Settle.Answer(last)
        self.answers[packets.RemoveAbove] = packets.RemoveAbove.Answer(table.cuts[-1].tid)
        for storage in self.storages:
            grant(storage, table, master.members.written(), last, history=history,
                  told=(RowTid(0, last), RowTid(1, last)))
        self.answer_all()
        for storage in self.storages:
            storage.say(packets.PackProgress(table.last_pack, 1000, 0))
        self.client = self.talk.client(database='worker')

    def order(self, packet: Any) -> Any:
        self.admin.say(packet)
        self.settle()
        return self.admin.last(packet.Answer)[0]

    def mark_restore(self, restoring: bool) -> None:
        self.ask(self.client, packets.AdoptFacts(0, 0, 0, restoring))

    def begin_restore(self, plan: RestorePlan, kept: int, appends: bool = False) -> None:
        last = self.serving.transactions.last
        self.client.say(packets.BeginRestore(plan, self.tables.history, last, kept, appends))
        self.settle()

    # -- as a standby -----------------------------------------------------------------------------
    def begin_to_follow(self, keep: int | None = None, upstream_last: int = 0) -> None:
        """Leave pending the table that follows PARIS, with the transactions up to `keep`."""
        self.admin.say(packets.SetClusterState(ClusterState.STARTING_BACKUP))
        self._appoint()
        self.client.say(packets.SetUpstream(PARIS, self.report().last_tid, keep, NO_PACK, '',
                                            upstream_last=upstream_last))
        assert self.tables.pending

    def follow(self, keep: int | None = None, upstream_last: int = 0) -> None:
        self.begin_to_follow(keep, upstream_last)
        self.settle()

    def copy(self, tid: int) -> None:
        self._appoint()
        self.write(imposed=(Imported(tid, (0,)),))

    def upstream_pack(self, pack: Pack, keep: int | None = None) -> packets.SetUpstream:
        """Appoint the client as the follower, and return its request for this pack."""
        self._appoint()
        return packets.SetUpstream(PARIS, self.last, keep, pack, '')

    def _appoint(self) -> None:
        assert self.ask(self.client, packets.Follow(Lag(0, 0, False, ''))).appointed

    def upstream_reports(self, **differences: Any) -> None:
        """Without `differences`, the upstream is complete and has the same transactions."""
        report = self.report()._replace(cluster_id=PARIS.cluster_id, history=PARIS.history,
                                        upstream=None, incomplete=Incomplete.NO)
        self.client.say(packets.RelaySite(report._replace(**differences), ''))
        self.client.take(packets.RelaySite.Answer)
