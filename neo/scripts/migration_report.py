"""What `neomigrate` prints at the end: what is there, what is not, and what was not looked at."""
import sys

from ..cluster.formatting import count, printable
from ..cluster.table.policies import PLACEHOLDERS
from ..copying.report import LIST_LOST_BLOBS, Report
from ..runtime.system.output import is_result_lost


def print_report(report: Report, new_blob_dir: str | None) -> None:
    source = printable('the incomplete ' * report.is_incomplete + report.source)
    target = printable(report.target)
    if not report.last:
        print('%s is empty: nothing to copy' % source)
        return
    contents = report.state or 'all %d transactions of %s, up to %#018x' % (
        report.transactions, source, report.last)
    result = '%s has %s%s' % (target, contents, _uncompared(report))
    print(result, flush=True)
    if is_result_lost():                # Ctrl-C also ends a `tee`
        print(result, file=sys.stderr)
    if new_blob_dir:
        print('its blob directory is %s' % printable(new_blob_dir), flush=True)
    for line in *_losses(report, source, target), *_counts(report):
        print(line, file=sys.stderr)


def _uncompared(report: Report) -> str:
    parts = []
    if report.skipped:
        parts.append('the first %d' % report.skipped)
    if report.unread:
        parts.append('the last %d' % report.unread)
    return '. Not compared: %s' % ', '.join(parts) if parts else ''


def _losses(report: Report, source: str, target: str) -> list[str]:
    lines = []
    if report.has_placeholders and not report.state:
        lines.append('%s: %s' % (target, PLACEHOLDERS))
    lines += ['%s does not keep %s' % (target, dropped) for dropped in report.dropped]
    lines += ['%s cannot keep all metadata of transaction %#018x: %s' % (target, tid, lost)
              for tid, lost in sorted(report.shortened.items())]
    if report.superseded:
        tid, oid = min(report.superseded)
        lines.append('%s has several versions of %d objects within one transaction (%#x in %#018x,'
                     ' for example). Only the last version was copied, which is the one that'
                     ' applications read' % (source, len(report.superseded), oid, tid))
    if report.lost_blobs:
        tid, oid = min(report.lost_blobs)
        lines.append('%s has %s without a file (%#x in %#018x, for example). Their objects were'
                     ' copied, but their data is lost'
                     % (source, count(len(report.lost_blobs), 'blob'), oid, tid))
        if report.is_target_a_cluster:
            lines.append(LIST_LOST_BLOBS)
    lines += map(printable, report.left_behind)
    if report.unchecked:
        lines.append('not checked as an application reads them: %s' % '; '.join(report.unchecked))
    return lines


def _counts(report: Report) -> list[str]:
    theirs = report.target_counts
    if report.unread:
        theirs = 'not read back'
    elif not report.keeps_history:
        theirs += ' (it keeps no history)'
    elif theirs != report.source_counts:
        theirs += (' (with what the source has since removed)' if report.has_surplus else
                   ' (the cause of the difference was not checked)')
    lines = ['source:      ' + report.source_counts, 'destination: ' + theirs]
    if report.skipped:
        lines.insert(0, 'counted without the first %d transactions:' % report.skipped)
    return lines
