"""The tables of metrics and HTTP routes.

Nodes yield many metrics only in certain states, so their definitions are read from the source.
"""
import ast
import inspect
from collections.abc import Callable, Iterable, Iterator

from neo.admin import policy_metrics, prometheus, web
from neo.client import prometheus as client
from neo.scripts.daemon import metrics as daemon

from .tables import code, table, with_tables

Metric = tuple[str, str, list[str], str]        # name, type, labels, help
# The figures that the primary reports for each node.
BY_NODE = {'storage_away_seconds', 'rebuild_due_seconds', 'replacement_due_seconds',
           'storage_in_reserve', 'maintenance_seconds'}
RESPONSES = {
    '/': 'The status page',
    '/status': 'The same [as JSON](#fields-of-status)',
    '/activity': 'The [`activity`](#activity) of the last half hour at 5 s intervals: one list per'
                 ' figure, and `time` as UNIX timestamps',
    '/metrics': 'Metrics of the cluster, its policies and this daemon',
    '/live': '200 if this node responds',
    '/ready': '200 if the cluster is serving and admits applications, otherwise 503 and the reason',
    '/may-stop': 'With `?node=S3`: 200 if that node can be stopped, otherwise 503 and the reason'}


def strings(node: ast.expr, function: ast.AST) -> list[str]:
    """Return the possible values of an expression that is made of the function's literals."""
    match node:
        case ast.Constant(str(text)):
            return [text]
        case ast.BinOp(left, ast.Add(), right):
            return [a + b for a in strings(left, function) for b in strings(right, function)]
        case ast.Name(name):
            for statement in ast.walk(function):
                match statement:
                    case ast.For(ast.Name(target), ast.Tuple() as values) if target == name:
                        return list(ast.literal_eval(values))
                    case ast.Assign([ast.Name(target)], value) if target == name:
                        return strings(value, function)
    return []


def labels(node: ast.AST) -> list[str]:
    return [ast.literal_eval(key) for found in ast.walk(node) if isinstance(found, ast.Dict)
            for key in found.keys if key]


def defined(function: Callable[..., object], kind: str = 'gauge') -> Iterator[Metric]:
    """Yield the metrics of each `yield name, help, samples` and `[*head(name, type, help), …]`."""
    tree = ast.parse(inspect.getsource(function))
    for node in ast.walk(tree):
        match node:
            case ast.Yield(ast.Tuple([names, ast.Constant(str(help)), samples])):
                assert strings(names, tree), 'cannot read the name ' + ast.unparse(names)
                for name in strings(names, tree):
                    yield (name, 'counter' if name.endswith('_total') else kind, labels(samples),
                           help)
            case ast.List([ast.Starred(ast.Call(ast.Name('head'), [
                    names, ast.Constant(str(declared)), ast.Constant(str(help))])), samples]):
                name, = strings(names, tree)
                yield name, declared, labels(samples), help


def listed(*groups: Iterable[Metric]) -> str:
    return table(['metric', 'type', 'labels', 'value'], *[
        [code(name), kind, ', '.join(map(code, keys)) or '–', help]
        for group in groups for name, kind, keys, help in group])


def pages() -> dict[str, str]:
    assert BY_NODE <= policy_metrics.FIGURES.keys()
    direct = list(defined(daemon.metrics))
    of_storage = [metric for metric in direct if metric[0].startswith('neo_storage_')]
    return with_tables('docs/reference/metrics.md', {
        'cluster': listed(defined(prometheus.gauges), defined(prometheus.node_counters, 'counter'),
                          defined(prometheus.counters, 'counter'),
                          defined(prometheus.histograms, 'histogram')),
        'policies': listed(defined(policy_metrics.policy_gauges), [
            ('neo_' + name, 'gauge', ['node'] if name in BY_NODE else [], help)
            for name, help in policy_metrics.FIGURES.items()]),
        'daemons': listed(defined(daemon._of_process),
                          [metric for metric in direct if metric not in of_storage]),
        'masters': listed(defined(daemon._of_master)),
        'storages': listed(defined(daemon._of_storage), of_storage),
        'applications': listed([
            (family.name + ('_total' if family.type == 'counter' else ''), family.type,
             list(client.LABELS), family.documentation)
            for family in client.Collector().collect()]),
        'routes': table(['path', 'response'],
                        *[[code(path), RESPONSES[path]] for path in ['/', *web.ROUTES]])})
