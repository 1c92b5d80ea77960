"""The wording of an alert: a subject that can be read at a glance, then the details."""
import re
from collections.abc import Iterable
from typing import NamedTuple

from ..cluster.addresses import is_loopback, is_wildcard
from ..cluster.formatting import printable
from ..cluster.monitoring import health, problems, summary
from ..cluster.monitoring.machines import machines
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeState

SUBJECT = 80                    # characters for the problems in a subject
SITE = 40                       # characters for the hosts in a subject, unless one has more
DOWN = problems.DOWN.name       # the kind of a problem
CONSEQUENCES = 'reserve', 'filling', 'security'     # in a subject only if there is nothing else
UNDELIVERED = 'alerts by email fail', 'alerts by command fail'      # kinds, which are wordings
RECURRING = ('This keeps returning, so the status may be OK in between. Look for the cause in the'
             ' logs of the nodes, and check their machines and network links.')


class Change(NamedTuple):
    """A problem has begun or ended."""
    subject: str
    kind: str
    text: str
    has_begun: bool
    times: int = 1              # more if it keeps returning


def located(text: str, names: dict[str, str]) -> str:
    """Add the machine to the node with which a problem's text begins."""
    def with_machine(found: re.Match[str]) -> str:
        machine = names.get(found[2])
        if machine is None or ' on %s: ' % machine in text:
            return found[0]
        return '%s on %s' % (found[0], machine)
    return re.sub(r'^((?:[a-z-]+: )?(?:the copies of )?)(%s)\b' % summary.ID, with_machine, text)


def compose(description: DescribeCluster.Answer, changes: list[Change], sender: str) -> str:
    status, reason = health.check(description)
    advice = health.advice(description)
    recurring = [change for change in changes if change.times > 1]
    if recurring:
        is_outage = any(change.subject == health.SERVES for change in recurring)
        status = max(status, health.CRITICAL if is_outage else health.WARNING)
        advice.append(RECURRING)
    lines = [
        '[NEO %s] %s: %s' % (description.cluster, health.NAMES[status],
                             outline(description, changes, sender)), '',
        *map(_detail, changes), '',
        'Now: ' + reason, *advice, '',
        'Sent by %s.' % sender, '']
    return '\n'.join(map(printable, lines))


def compose_test(cluster: str, sender: str) -> str:
    lines = ['[NEO %s] TEST: alerts reach you' % cluster, '',
             'An operator has requested this test. It says nothing about the cluster.', '',
             'Sent by %s.' % sender, '']
    return '\n'.join(map(printable, lines))


def site_name(masters: Iterable[str], own_host: str) -> str:
    """Return the hosts of the masters, which all admin nodes know, even without a primary."""
    hosts = sorted({own_host if is_loopback(host) or is_wildcard(host) else host
                    for host in masters})
    name = ', '.join(hosts)
    if len(hosts) > 1 and len(name) > SITE:
        return '%s and %d more' % (hosts[0], len(hosts) - 1)
    return name


def with_site(text: str, site: str, is_staging: bool) -> str:
    """Add the site at the end of the subject, since mail filters rely on its beginning."""
    subject, _, body = text.partition('\n')
    label = 'staging site' if is_staging else 'site'
    return '%s [%s %s]\n%s' % (subject, label, printable(site), body)


def _detail(change: Change) -> str:
    text = '%s: %s' % ('New' if change.has_begun else 'Resolved', change.text)
    if change.times > 1:
        text += ' (%d times in a row)' % change.times
    return text


def outline(description: DescribeCluster.Answer, changes: list[Change], sender: str) -> str:
    """Return the changes in one short line, as the admin node `sender` sees them."""
    if description.primary is None:     # the fault may well be on this side
        return '%s cannot reach any master' % sender
    new = [change for change in changes if change.has_begun]
    resolved = [change for change in changes if not change.has_begun]
    begun = _phrases(description, new, NodeState.DOWN)
    if any(change.times > 1 for change in new):
        begun[0] = 'repeatedly: ' + begun[0]
    ended = _phrases(description, resolved, NodeState.RUNNING)
    first, *others = [*begun, *ended]
    text = first if len(first) <= SUBJECT else first[:SUBJECT - 1] + '…'
    while others and len(text) + len(others[0]) < SUBJECT:
        text += '; ' + others.pop(0)
    return text + ' (and %d more)' % len(others) * bool(others)


def _phrases(description: DescribeCluster.Answer, changes: list[Change], state: int) -> list[str]:
    """Return a few words for each problem, but only one phrase for each machine whose nodes have
    come to this `state`."""
    changes = [change for change in changes if change.subject not in CONSEQUENCES] or changes
    has_begun = state == NodeState.DOWN
    ids = {change.subject for change in changes if change.kind == DOWN}
    phrases = []
    if any(change.subject == health.SERVES for change in changes):
        phrases.append('not serving' if has_begun else 'serving again')
        ids |= {node.id for node in description.nodes if has_begun}
    word = 'down' if has_begun else 'up again'
    for machine in machines(description.nodes):
        there = [node.id for node in machine.nodes if node.id in ids and node.state == state]
        is_whole_machine = there and all(
            node.state == state and (has_begun or node.id in ids or node.id[0] == 'A')
            for node in machine.nodes)
        if is_whole_machine:
            phrases.append('%s is %s (%s)' % (machine.name, word, machine.ids))
        elif there:
            phrases.append('%s on %s %s %s' % (', '.join(there), machine.name,
                                               'are' if there[1:] else 'is', word))
        changes = [change for change in changes
                   if change.kind != DOWN or change.subject not in there]
    return phrases + list(dict.fromkeys(['resolved: ' * (not has_begun) + _gist(change)
                                         for change in changes if change.subject != health.SERVES]))


def _gist(change: Change) -> str:
    """Return a problem without its explanation, which follows a colon."""
    if change.kind in UNDELIVERED:
        return change.text.partition(problems.SEPARATOR)[0]
    clauses = re.split(r': |\. ', change.text)
    is_titled = change.subject not in ('restore', 'following', 'site', *CONSEQUENCES)
    is_placed = any(clause.startswith('partition') for clause in clauses[1:2])
    return ': '.join(clauses[:1 + is_titled + is_placed])
