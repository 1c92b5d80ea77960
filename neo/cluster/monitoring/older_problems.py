"""Problems as NEO 2.2 to 2.5 know them: by their text alone.

Those releases send and relay only a node's condition, and record an alert under its wording.  This
is the only module that reads such texts.
"""
import re
from collections.abc import Sequence

from ...protocol.limits import MAX_NAME, MAX_PROBLEMS
from ...protocol.types import DiskShortage, NodeInfo, Problem, Reach, Severity
from .certificate_expiry import name_in_warning
from .problems import (APPLICATION_CERTIFICATE, CORRUPT, FULL, NEARLY_FULL, OTHER, OTHER_DAMAGE,
                       REFUSED, SEPARATOR, UNREACHABLE)

# Numbers, including a unit that changes with their magnitude.
FIGURES = re.compile(r'\d[\d.,:-]*( (bytes|[KMGT]iB)\b)?')
DAMAGE = re.compile(r'\b(corrupt|damaged)\b')


def problems_of(node: NodeInfo) -> tuple[Problem, ...]:
    """Return the problems of a node, even if an older primary or admin node has described it."""
    problems = reported(node.problems, node.condition, node.disk)
    if node.problems or not problems:
        return problems
    first, *others = problems
    if node.reach:
        severity = Severity.CRITICAL if node.reach == Reach.BLOCKING else Severity.WARNING
        first = UNREACHABLE.problem(severity, text=first.text)
    elif node.refused:
        first = REFUSED.problem(text=first.text)
    return (first, *others)


def reported(problems: Sequence[Problem], condition: str,
             disk: DiskShortage | None = None) -> tuple[Problem, ...]:
    """Return the problems in a node's report, which may have only the `condition`."""
    if problems:
        return tuple(problems)
    parts = condition.split(SEPARATOR, MAX_PROBLEMS - 1)
    return tuple(_read(part, disk) for part in parts if part)


def _read(text: str, disk: DiskShortage | None) -> Problem:
    name = name_in_warning(text)
    if name is not None:
        return APPLICATION_CERTIFICATE.problem(text=text)._replace(item=name[:MAX_NAME])
    if disk and text in disk.text:
        kind = FULL if disk.full else NEARLY_FULL
    elif text.startswith('corrupt data'):
        kind = CORRUPT
    elif DAMAGE.search(text):
        kind = OTHER_DAMAGE
    else:
        kind = OTHER
    return kind.problem(text=text)


def wordings(text: str) -> list[str]:
    """Return the keys under which NEO 2.5 records the alerts about a problem: the text without its
    numbers.  There are several if it quotes a message with a semicolon."""
    return [FIGURES.sub('', part.partition(' corrupt ')[0])[:MAX_NAME]
            for part in text.split(SEPARATOR)]
