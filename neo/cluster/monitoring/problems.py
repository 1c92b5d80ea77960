"""The kinds of problems that a node can have, and their texts.

A node's `condition` is the texts of its problems, joined.  It is for people: code decides by the
fields.  Alerts are recorded by the wording of these texts, so do not reword them
(neo/admin/alert_problems.py).
"""
from collections.abc import Iterable
from typing import NamedTuple

from ...protocol.limits import MAX_MESSAGE, MAX_PROBLEMS, MAX_REASON
from ...protocol.types import Figure, NodeInfo, Problem, Severity, as_reason
from ...protocol.wording import setting

SEPARATOR = '; '
# The price of choosing a reference copy.
DISCARDS = ('That discards the records and transactions that only the other copies have. With three'
            ' copies or more, first let a pass of check-every repair what it can')


class Kind(NamedTuple):
    """A kind of problem.  The fields of `template` are the arguments of `problem`."""
    name: str
    template: str = '%(text)s'
    is_damage: bool = False     # known only to a node that has read the data since it started
    is_measured: bool = False   # by the primary, so a new primary needs time to notice it again

    def problem(self, severity: Severity = Severity.WARNING, **fields: int | str) -> Problem:
        """Return a problem of this kind.  The integers among the `fields` become its figures."""
        figures = tuple(Figure(name, None, value) for name, value in fields.items()
                        if isinstance(value, int))
        return Problem(self.name, '', severity, self.template % fields, figures)


KINDS: dict[str, Kind] = {}


def _declare(kind: Kind) -> Kind:
    KINDS[kind.name] = kind
    return kind


# Observed by the primary or an admin node.
DOWN = _declare(Kind('down'))
SILENT = _declare(Kind('silent', 'no answer since %(time)s'))
UNREACHABLE = _declare(Kind('unreachable'))
SLOW = _declare(Kind('slow', is_measured=True))
BYPASSED = _declare(Kind(
    'bypassed',
    'bypassed: it gets no commits until it has been well for at least %(seconds)d s',
    is_measured=True))
REFUSED = _declare(Kind('refused certificate'))
NO_VOTE = _declare(Kind('no vote'))
BLOCKS_OTHERS = _declare(Kind('blocking transaction'))
APPLICATION_CERTIFICATE = _declare(Kind('application certificate'))
RIVAL = _declare(Kind(
    'rival cluster',
    'another cluster of the same name lists this master. If this machine has lost its disk, it has'
    ' created a second cluster: stop its nodes, move their files aside, and start them with all'
    ' masters in ' + setting('masters')))
LOCKED_OUT = _declare(Kind(
    'locked out',
    'applications are locked out (%(names)s): they know a later state of the cluster, so a'
    ' database was probably restored to an earlier point. Reinstate the newest database, or accept'
    ' the loss: restart them, without their cache files', is_measured=True))
FOUND_CORRUPT = _declare(Kind(
    'corrupt records',
    'clients have found %(count)d corrupt %(records)s here, the last of object %(oid)#x at'
    ' %(tid)#x', is_damage=True))
COPIES_DIFFER = _declare(Kind(
    'copies differ',
    '%(partitions)s: copies differ or are corrupt, and the correct one is unknown. To choose it:'
    ' neoctl check %(first)d:STORAGE. ' + DISCARDS, is_damage=True))

# Reported by the node itself.  A storage also has kinds that only `Conditions.change` names.
CERTIFICATE = _declare(Kind('certificate'))
CLOCK = _declare(Kind(
    'clock', 'tids and the clock differ; they are %(difference)s. %(advice)s', is_measured=True))
FULL = _declare(Kind('full'))
NEARLY_FULL = _declare(Kind('nearly full'))
DATABASE_LOCKED = _declare(Kind(
    'locked database',
    'another program has locked the database, so commits wait: let it finish, or stop it.'
    ' Dump with --single-transaction'))
# The same kind, because the primary continues without that storage too.
READ_ONLY_SERVER = DATABASE_LOCKED._replace(
    template='the database server is read-only, so this storage cannot commit: free its disk or'
             ' finish its failover, then turn read_only off')
CORRUPT = _declare(Kind('corrupt data', is_damage=True))
DAMAGED_INDEX = _declare(Kind(
    'damaged index',
    'an index of the database is damaged (object %(oid)#x at %(tid)#x), so reads may be wrong:'
    ' replace this storage with an empty one', is_damage=True))
OLD_DATABASE = _declare(Kind(
    'old database',
    "ZEO's old file has new commits: %(path)s has changed since the move, and the cluster and its"
    ' backups lack those edits. Stop Zope and ZEO, and follow "Zope is back on ZEO" in'
    ' docs/emergencies.md. To end this warning afterwards, rename the file'))
# Alerts are recorded by the words before the separator, so a cause that changes is one problem.
UNDELIVERED = _declare(Kind(
    'undelivered alerts',
    'alerts by %(channel)s fail; cause: %(cause)s. Correct that, then run `neoctl test-alert`'))
SERVER = _declare(Kind('server'))       # what a neoserver knows of its backup and its nodes
GROWTH = _declare(Kind('growth'))       # why a neoserver has not added the other members yet


def read_only_server(severity: Severity = Severity.WARNING) -> Problem:
    return READ_ONLY_SERVER.problem(severity, read_only=1)


def is_read_only_server(problem: Problem) -> bool:
    return problem.kind == DATABASE_LOCKED.name and any(
        figure.name == 'read_only' for figure in problem.figures)


def kind_of(problem: Problem) -> Kind:
    """Return the kind of a problem, which may be one that only a newer release declares."""
    return KINDS.get(problem.kind) or Kind(problem.kind)


def joined(problems: Iterable[Problem]) -> str:
    """Return the condition of a node that has these problems."""
    return SEPARATOR.join(problem.text for problem in problems)


def shortened(problems: Iterable[Problem], room: int = MAX_MESSAGE) -> tuple[Problem, ...]:
    """Return as much of the problems as fits into a packet, with `room` characters of text."""
    kept: list[Problem] = []
    for problem in problems:
        if room <= 0 or len(kept) == MAX_PROBLEMS:
            break
        kept.append(problem._replace(text=problem.text[:room]))
        room -= len(problem.text) + len(SEPARATOR)
    return tuple(kept)


def replaced(problems: Iterable[Problem], kind: Kind,
             found: Iterable[Problem]) -> tuple[Problem, ...]:
    """Return the problems, with `found` in place of those of this kind."""
    others = [problem for problem in problems if problem.kind != kind.name]
    return shortened([*others, *found])


def with_problems(node: NodeInfo, problems: Iterable[Problem]) -> NodeInfo:
    """Return the description of a node with these problems, and the condition that they make."""
    kept = shortened(problems, MAX_REASON)
    return node._replace(problems=kept, condition=as_reason(joined(kept)))
