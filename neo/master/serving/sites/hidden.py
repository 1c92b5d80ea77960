"""The transactions that a standby hides, and that a promotion removes.  The follower saves them
first, while the operator's command is being repeated (docs/design/standby.md)."""
from ....cluster.ids import tid_text
from ....cluster.nodes.node import Node, Refused, refused
from ....cluster.table.sites import SAVING
from ....protocol.limits import FOLLOWER_WAIT, UPSTREAM_TIMEOUT
from ....protocol.packets import ReportRescue
from ....protocol.types import ErrorCode, as_reason

PAUSE = 60.0                    # seconds in which nothing is copied, so that the command can return
NO_FOLLOWER = 'no admin node of this release replicates'


class Hidden:
    """In all methods, the hidden transactions are those above `shown`, up to `last`."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._report: ReportRescue | None = None
        self._wanted_until = 0.0
        self._follower_by = node.now + FOLLOWER_WAIT + UPSTREAM_TIMEOUT     # in a new term

    @property
    def is_wanted(self) -> bool:
        """Return whether the follower is to save them, and to stop copying."""
        return self._node.now < self._wanted_until

    def reported(self, report: ReportRescue) -> None:
        if report.is_saved and report != self._report:
            self._wanted_until = self._node.now + PAUSE
        self._report = report

    def _report_on(self, shown: int, last: int) -> ReportRescue | None:
        report = self._report
        return report if report and (report.after, report.last) == (shown, last) else None

    def save(self, shown: int, last: int, has_follower: bool, insists: bool) -> None:
        """Raise Refused until they are saved or, unless the command `insists`, that has failed."""
        report, now = self._report_on(shown, last), self._node.now
        if shown == last or report and report.is_saved:
            return
        if report is None and (has_follower or now < self._follower_by):
            self._wanted_until = now + PAUSE
            raise Refused(ErrorCode.NOT_READY, SAVING + ': repeat the command')
        if insists:
            self._report, self._wanted_until = None, 0.0
            raise refused('%s, and must be removed. They are not saved: %s. To take over without'
                          ' saving them, run `neoctl takeover --force`', _subject(shown, last),
                          as_reason(report.text) if report else NO_FOLLOWER)

    def text(self, shown: int, last: int, dry_run: bool) -> str:
        """Return what a promotion does with them."""
        report = self._report_on(shown, last)
        reported = as_reason(report.text) if report else NO_FOLLOWER
        if dry_run:
            fate = 'They would be saved in `rescue-dir`, and removed'
        elif report and report.is_saved:
            fate = 'They were removed, and saved in ' + reported
        else:
            fate = 'They were removed, and NOT saved: ' + reported
        return '%s. %s' % (_subject(shown, last), fate)


def _subject(shown: int, last: int) -> str:
    return 'the transactions after %s up to %s lack records that an upstream pack has removed' % (
        tid_text(shown), tid_text(last))
