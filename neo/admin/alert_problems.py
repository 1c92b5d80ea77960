"""Which problems get an alert, and when two reports are of the same problem."""
import re
from typing import NamedTuple

from ..cluster.monitoring import certificate_expiry, health
from ..cluster.monitoring.machines import machine_names
from ..protocol.limits import MAX_NAME
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeInfo, NodeKind
from .alert_text import DOWN, located

# Numbers, including a unit that changes with their magnitude.
FIGURES = re.compile(r'\d[\d.,:-]*( (bytes|[KMGT]iB)\b)?')
DAMAGE = re.compile(r'\b(corrupt|damaged)\b')

# Kinds of problems whose text varies.
UNREACHABLE, FULL, NEARLY_FULL, CORRUPT = 'unreachable', 'full', 'nearly full', 'corrupt data'

Key = tuple[str, str]                   # subject and kind
CERTIFICATE = 'application certificate'         # a subject, whose kind is the certificate's name


class Problem(NamedTuple):
    text: str
    needs_check: bool = False           # damage that a restart forgets until it is read again


def subjects(description: DescribeCluster.Answer) -> dict[str, NodeInfo]:
    """Return the nodes by the subject of their problems.  An admin node's id may change."""
    names = machine_names(description.nodes)
    return {('%s on %s' % (node.name, names[node.id]))[:MAX_NAME]
            if node.kind == NodeKind.ADMIN else node.id: node for node in description.nodes}


def problems(description: DescribeCluster.Answer, silences: bool = True) -> dict[Key, Problem]:
    """Return the problems to report, by keys that do not depend on the numbers in their text."""
    found: dict[Key, Problem] = {}
    names = machine_names(description.nodes)
    nodes = {node.id: (subject, node) for subject, node in subjects(description).items()}
    for about, text in health.problems(description, silences):
        if about not in nodes:
            found[about, ''] = Problem(located(text, names))
            continue
        subject, node = nodes[about]
        if text == health.DOWN % about:
            found[subject, DOWN] = Problem(located(text, names))
            continue
        for index, part in enumerate(text.removeprefix(about + ': ').split('; ')):
            if (name := certificate_expiry.name_in_warning(part)) is not None:
                # One alert for all processes that share it, whose ids change as they reconnect.
                found.setdefault((CERTIFICATE, name), Problem('%s: %s' % (about, part)))
                continue
            kind = UNREACHABLE if node.reach and not index else _kind(node, part)
            # Only records that a storage lists as corrupt are known to it after a restart.
            needs_check = bool(DAMAGE.search(part)) and not (kind == CORRUPT and node.broken)
            found.setdefault((subject, kind), Problem(
                located('%s: %s' % (about, part), names), needs_check))
    return found


def _kind(node: NodeInfo, part: str) -> str:
    disk = node.disk
    if disk and part in disk.text:
        return FULL if disk.full else NEARLY_FULL
    if part.startswith(CORRUPT):
        return CORRUPT
    return FIGURES.sub('', part.partition(' corrupt ')[0])[:MAX_NAME]
