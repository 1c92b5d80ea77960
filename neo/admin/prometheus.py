"""Cluster metrics in the Prometheus text format."""
from collections.abc import Iterator, Mapping
from itertools import accumulate

from ..cluster.formatting import escaped
from ..cluster.ids import time_of
from ..cluster.monitoring import health, summary
from ..cluster.monitoring.machines import machine_names
from ..cluster.table.sites import SiteRole
from ..protocol.packets import DescribeActivity, DescribeCluster
from ..protocol.types import BOUNDS, ClusterState, Durations, NodeKind, NodeState
from .policy_metrics import Samples, policy_gauges


def text(description: DescribeCluster.Answer, activity: DescribeActivity.Answer | None,
         disconnections: Mapping[str, int] | None = None) -> str:
    lines = []
    for name, help, samples in gauges(description):
        lines += [*head(name, 'gauge', help), *values(name, samples)]
    for name, help, samples in node_counters(description, disconnections or {}):
        lines += [*head(name, 'counter', help), *values(name, samples)]
    if activity is not None:
        for name, help, samples in counters(activity):
            lines += [*head(name, 'counter', help), *values(name, samples)]
        for name, help, durations in histograms(activity):
            lines += head(name, 'histogram', help)
            for labels, found in durations:
                lines += histogram(name, labels, found)
    return '\n'.join(lines) + '\n'


def head(name: str, kind: str, help: str) -> list[str]:
    return ['# HELP %s %s' % (name, help), '# TYPE %s %s' % (name, kind)]


def values(name: str, samples: Samples) -> list[str]:
    return ['%s%s %s' % (name, labelled(labels), value) for labels, value in samples]


def histogram(name: str, labels: dict[str, str], durations: Durations) -> list[str]:
    count = sum(durations.counts)
    reached: Samples = [({**labels, 'le': '%g' % bound}, so_far)
                        for bound, so_far in zip(BOUNDS, accumulate(durations.counts))]
    return [*values(name + '_bucket', [*reached, ({**labels, 'le': '+Inf'}, count)]),
            *values(name + '_sum', [(labels, '%.6f' % (durations.microseconds / 1e6))]),
            *values(name + '_count', [(labels, count)])]


def labelled(labels: dict[str, str]) -> str:
    def quoted(text: str) -> str:
        return escaped(text).replace('\\', r'\\').replace('"', r'\"')
    return '{%s}' % ','.join(['%s="%s"' % (name, quoted(text))
                              for name, text in labels.items()]) if labels else ''


def gauges(description: DescribeCluster.Answer) -> Iterator[tuple[str, str, Samples]]:
    """Yield `(name, help, samples)` of each gauge."""
    found = summary.summary(description)
    level, _ = health.check(description)
    lose = found['may_lose'] or {'storages': -1, 'machines': -1}
    yield 'neo_status', '0: healthy, 1: needs attention, 2: not serving, or split brain', [
        ({}, level)]
    yield 'neo_running', '1 while the cluster is RUNNING', [
        ({}, int(description.state == ClusterState.RUNNING))]
    yield 'neo_may_lose', 'Storages, machines or zones that can fail safely; -1: not serving', [
        ({'what': what}, count) for what, count in lose.items()]
    yield 'neo_clients', 'Connected clients', [({}, found['clients'])]
    yield 'neo_node_up', '1 if the master or storage is running', [
        ({'node': info.id, 'kind': NodeKind(info.kind).name.lower(), 'name': info.name},
         int(info.state == NodeState.RUNNING))
        for info in description.nodes if info.kind in (NodeKind.MASTER, NodeKind.STORAGE)]
    yield 'neo_admin_up', '1 if the admin node is running', [
        ({'node': info.id, 'name': info.name}, int(info.state == NodeState.RUNNING))
        for info in description.nodes if info.kind == NodeKind.ADMIN]
    yield 'neo_node_machine', '1, with the machine of the node in a label', [
        ({'node': id, 'machine': name}, 1) for id, name in machine_names(description.nodes).items()]
    yield 'neo_node_trouble', '1 if the node reports a problem', [
        ({'node': id}, 1) for id in found['trouble']]
    yield 'neo_node_bypassed', '1 if the storage gets no commits because it is slow', [
        ({'node': id}, 1) for id in health.bypassed(description)]
    yield 'neo_rows_out_of_date', 'Partitions that are out of date on the storage', [
        ({'node': storage['id']}, storage['rows']) for storage in found['filling']]
    if description.backup and description.backup.last:
        yield 'neo_last_backup_timestamp_seconds', 'Point in time of the last backup', [
            ({}, '%.3f' % description.backup.last.time)]
    yield 'neo_job_trouble', '1 if a backup check has failed, or a migration or copy is partial', [
        ({'job_name': job}, 1) for job in found['jobs']]
    following = found['following']
    if following:
        for what in 'seconds', 'transactions':
            yield 'neo_upstream_lag_' + what, 'Replication lag of this standby cluster', [
                ({}, following[what])] * (following[what] is not None)
    if site := found['site']:
        yield 'neo_site_epoch', 'Site epoch: raised by each switchover or takeover', [
            ({}, site['epoch'])]
        yield 'neo_site_role', '1 for the role of this cluster in a pair of sites', [
            ({'role': role.value}, int(role.value == site['role'])) for role in SiteRole]
    yield from policy_gauges(found['policies'])
    if description.last_tid:
        yield 'neo_last_transaction_timestamp_seconds', 'Time of the last commit', [
            ({}, '%.3f' % time_of(description.last_tid))]


def node_counters(description: DescribeCluster.Answer,
                  disconnections: Mapping[str, int]) -> Iterator[tuple[str, str, Samples]]:
    ids = [info.id for info in description.nodes
           if info.kind in (NodeKind.MASTER, NodeKind.STORAGE)]
    yield 'neo_node_disconnections_total', 'Times that the master or storage was lost', [
        ({'node': id}, disconnections.get(id, 0)) for id in dict.fromkeys([*ids, *disconnections])]


def counters(activity: DescribeActivity.Answer) -> Iterator[tuple[str, str, Samples]]:
    yield 'neo_conflicts_total', 'Conflicts, including resolved ones', [({}, activity.conflicts)]
    yield 'neo_written_bytes_total', 'Bytes committed by clients', [({}, activity.written)]
    yield 'neo_storage_read_objects_total', 'Objects that clients read from the storage', [
        ({'node': storage.storage}, storage.objects) for storage in activity.storages]
    yield 'neo_storage_read_bytes_total', 'Bytes that clients read from the storage', [
        ({'node': storage.storage}, storage.bytes) for storage in activity.storages]


def histograms(activity: DescribeActivity.Answer) -> Iterator[
        tuple[str, str, list[tuple[dict[str, str], Durations]]]]:
    yield 'neo_commit_duration_seconds', 'Commit latency, as seen by clients', [
        ({}, activity.commits)]
    yield 'neo_read_duration_seconds', 'Read latency on a client cache miss', [({}, activity.reads)]
    yield 'neo_storage_commit_duration_seconds', 'Time for the storage to make a commit durable', [
        ({'node': storage.storage}, storage.commits) for storage in activity.storages]
