"""Prints the rows and their verdicts, as a table or as JSON."""
from typing import Any

from .judging import Verdict
from .results import Row, Rows
from .shapes import SHAPES

Results = dict[str, dict[str, Rows]]            # by application and side
Verdicts = dict[str, dict[str, Verdict]]        # by application and kind of request
COLUMNS = '  %-32s %-10s %7s %8s %9s %13s  %s'


def print_table(results: Results, verdicts: Verdicts) -> None:
    for name, sides in results.items():
        print('\n%s: %s' % (name, SHAPES[name].description))
        print(COLUMNS % ('request', 'side', 'per s', 'median s', 'slowest s', 'failed',
                         'invariant'))
        for kind, verdict in verdicts[name].items():
            title = kind
            for side, rows in sides.items():
                print(COLUMNS % (title, side, *_cells(rows[kind])))
                title = ''
            for remark in _remarks(verdict):
                print('    ' + remark)


def _cells(row: Row) -> list[str]:
    return [
        '%.2f' % row.rate,
        '%.3f' % row.median,
        '%.2f' % row.slowest,
        '%d of %d' % (row.failures, len(row.requests)),
        'BROKEN' if row.violations else 'held',
    ]


def _remarks(verdict: Verdict) -> list[str]:
    remarks = []
    if verdict.trade:
        remarks.append('accepted trade: ' + verdict.trade)
    for finding in verdict.findings:
        if verdict.is_worse and finding.is_significant:
            remarks.append('WORSE: ' + finding.text)
        elif verdict.is_explained and finding.is_significant:
            remarks.append('worse, but exempt: ' + finding.text)
        else:
            remarks.append('not confirmed: ' + finding.text)
    return remarks


def as_json(results: Results, verdicts: Verdicts) -> dict[str, Any]:
    """Return the figures and remarks by application and kind of request."""
    found: dict[str, Any] = {}
    for name, sides in results.items():
        found[name] = {}
        for kind, verdict in verdicts[name].items():
            found[name][kind] = {
                'sides': {side: _figures(rows[kind]) for side, rows in sides.items()},
                'worse': verdict.is_worse,
                'remarks': _remarks(verdict),
            }
    return found


def _figures(row: Row) -> dict[str, Any]:
    return {
        'turns': len(row.turns),
        'rate': row.rate,
        'median': row.median,
        'slowest': row.slowest,
        'requests': len(row.requests),
        'failures': row.failures,
        'violations': row.violations,
    }
