"""The HTTP responses of an admin node, as `(text, content type, HTTP status)`."""
import re
from collections.abc import Callable

from ..cluster.formatting import json_text, printable
from ..cluster.monitoring import health, summary
from ..cluster.monitoring.machines import Machine, machine_names, machines
from ..cluster.monitoring.may_stop import why_not_stop
from ..protocol.packets import DescribeCluster
from ..protocol.types import NodeKind, NodeState
from . import alert_problems, prometheus
from .alert_text import Change, outline
from .throughput import Activity

OK, NOT_FOUND, UNAVAILABLE = 200, 404, 503
METRICS = 'text/plain; version=0.0.4'   # the format of Prometheus
STATUS = '/* status */'                 # placeholder in the page for the content of /status
Answer = tuple[str, str, int]


def assemble(read: Callable[[str], str]) -> str:
    """Return the page as one text, with the styles and scripts that it includes."""
    return re.sub(r'/\* include (\S+) \*/\n', lambda found: read(found[1]), read('index.html'))


def answer(latest: Callable[[], DescribeCluster.Answer], activity: Activity, page: str, path: str,
           query: dict[str, str]) -> Answer:
    """Answer a request.  `latest()` describes the cluster; `page` is served at `/`, and polls
    /status and /activity."""
    if path == '/':
        # Escape `<` so that no name or message can close the enclosing script element.
        known = status(latest(), activity, query)[0].replace('<', '\\u003c')
        return page.replace(STATUS, known), 'text/html', OK
    if path not in ROUTES:
        return 'not found; available: /, %s\n' % ', '.join(ROUTES), 'text/plain', NOT_FOUND
    return ROUTES[path](latest(), activity, query)


def as_json(found: summary.Data) -> Answer:
    return json_text(found), 'application/json', OK


def plain(problem: str | None, well: str = 'ok') -> Answer:
    return printable(problem or well) + '\n', 'text/plain', UNAVAILABLE if problem else OK


def live(description: DescribeCluster.Answer, activity: Activity, query: dict[str, str]) -> Answer:
    return plain(None)


def ready(description: DescribeCluster.Answer, activity: Activity, query: dict[str, str]) -> Answer:
    """Answer whether an application can work.  No node, restore or rollout may wait for this."""
    if health.is_stalled(description):
        _, reason = health.check(description)
        return plain(reason)
    if description.refusal is not None:
        return plain(description.refusal.text)
    return plain(None)


def may_stop(description: DescribeCluster.Answer, activity: Activity,
             query: dict[str, str]) -> Answer:
    name = query.get('node')
    if not name:
        return 'name a node: /may-stop?node=S3\n', 'text/plain', NOT_FOUND
    try:
        id = summary.id_of(name, description)
    except summary.Nothing as problem:
        return plain(str(problem))
    return plain(why_not_stop(description, id), '%s can be stopped' % id)


def status(description: DescribeCluster.Answer, activity: Activity,
           query: dict[str, str]) -> Answer:
    """Return the full status, with the fields of `neoctl --json`."""
    level, reason = health.check(description)
    wrong = [Change(*key, problem.text, True)
             for key, problem in alert_problems.problems(description).items()]
    names = machine_names(description.nodes)
    return as_json({
        'status': health.NAMES[level], 'why': reason, 'advice': health.advice(description),
        'brief': outline(description, wrong, 'this admin node') if wrong else reason,
        'summary': summary.summary(description), 'machines': by_machine(description),
        'nodes': [{**node, 'machine': names.get(node['id']), **activity.process(node['id'])}
                  for node in summary.nodes(description)],
        'table': None if description.table is None else summary.pt(description),
        'activity': activity.now(), 'slow': activity.slow()})


def by_machine(description: DescribeCluster.Answer) -> list[summary.Data]:
    """Return the machines and the ids of their nodes, both with the worst problems first."""
    silenced = health.in_maintenance(description)
    waiting = {storage['id'] for storage in summary.filling(description)}
    troubled = {node['id'] for node in summary.nodes(description) if node['condition']}
    ranks = {node.id: 3 if node.id in silenced
             else (2 if node.kind == NodeKind.ADMIN else 0) if node.state == NodeState.DOWN
             else 1 if node.id in troubled
             else 2 if node.id in waiting or node.state != NodeState.RUNNING else 4
             for node in description.nodes}

    def rank(machine: Machine) -> int:
        # Maintenance does not list admin nodes, but they go down with their machine.
        is_planned = any(node.id in silenced for node in machine.nodes)
        return min([ranks[node.id] for node in machine.nodes
                    if not (is_planned and node.kind == NodeKind.ADMIN)])

    def state(machine: Machine) -> str:
        return {3: 'maintenance', 4: 'ok'}.get(rank(machine),
                                               'down' if machine.is_down else 'trouble')
    ordered = sorted(machines(description.nodes), key=lambda machine: (
        rank(machine), not machine.is_down,
        re.sub('[0-9]+', lambda number: number[0].zfill(9), machine.name)))
    return [{'name': machine.name, 'state': state(machine),
             'nodes': sorted([node.id for node in machine.nodes], key=lambda id: ranks[id] == 4)}
            for machine in ordered]


def history(description: DescribeCluster.Answer, activity: Activity,
            query: dict[str, str]) -> Answer:
    return as_json(activity.history())


def metrics(description: DescribeCluster.Answer, activity: Activity,
            query: dict[str, str]) -> Answer:
    return prometheus.text(description, activity.latest, activity.disconnections), METRICS, OK


ROUTES: dict[str, Callable[[DescribeCluster.Answer, Activity, dict[str, str]], Answer]] = {
    '/status': status, '/activity': history, '/metrics': metrics, '/live': live, '/ready': ready,
    '/may-stop': may_stop}
