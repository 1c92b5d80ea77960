"""The state of a cluster as plain data, for `neoctl --json` and monitoring."""
import re
from collections.abc import Collection
from enum import Enum
from typing import Any

from ...protocol.cluster_versions import CLUSTER_OLD
from ...protocol.packets import DescribeCluster
from ...protocol.types import (MAX_TIME, NO_BUCKETS, CellState, ClusterState, NodeInfo, NodeKind,
                               NodeState, Policies, PolicyStatus, Protection, Site, SiteStatus,
                               Table)
from ...protocol.versions import NEO_2_9, OLDEST, PRESENT, RELEASE_NAMES
from ...protocol.wording import setting, several_settings
from ..addresses import readable
from ..balancing import balance, topology
from ..durations import period_text
from ..formatting import count, duration
from ..ids import moment, node_order, utc
from ..placement import Placement
from ..table.blob_settings import bucket_of, forgotten_buckets, location_of, store_text, url_of
from ..table.cluster_version import CURRENT, PREVIOUS, RELEASES, is_finalized
from ..table.facts import packed_so_far
from ..table.floor import below_floor, copies_needed, waiting_text
from ..table.partition_table import PartitionTable
from ..table.policies import BLOB_GRACE, MAINTENANCE_LEFT, POLICIES
from ..table.sites import role_of
from .database_servers import merged, shared_servers
from .machines import machine_names
from .quorum_reserve import quorum_reserve

Data = dict[str, Any]
ID = '[MSAC][0-9]{1,11}'        # of a node
# The settings of the nodes do not show in which direction the operator is changing them.
NEXT_STEP = '. Next, unless you are going back to a secret: '


class Nothing(Exception):
    """The requested item does not exist; the message says why."""


class Security(Enum):
    """How the cluster is protected.  The values are the text of the summary."""
    NONE = 'none: anyone who can reach the cluster can read and change all data'
    CHANGING = 'changing to TLS'
    SECRET = 'TLS with a shared secret'
    OLD_HANDSHAKE = 'a shared secret, which does not encrypt the connections of NEO 2.9'
    TLS = 'TLS'


def state_of(description: DescribeCluster.Answer) -> str:
    """Return the name of the state.  Internally, a standby is RUNNING like any other cluster."""
    follows = description.state == ClusterState.RUNNING and following(description)
    return ClusterState(ClusterState.BACKINGUP if follows else description.state).name


def cluster(description: DescribeCluster.Answer) -> Data:
    return {'state': state_of(description), 'reason': description.reason}


def primary(description: DescribeCluster.Answer) -> str | None:
    """Return the primary's id, or None during an election: the description then names only the
    master that the admin node has reached."""
    masters = [info for info in description.nodes if info.kind == NodeKind.MASTER]
    if description.state == ClusterState.RECOVERING and len(masters) > 1:
        return None
    return description.primary


def nodes(description: DescribeCluster.Answer, kind: int | None = None) -> list[Data]:
    return [{'id': info.id, 'kind': NodeKind(info.kind).name.lower(),
             'address': readable(info.address) if info.address else None,
             'state': NodeState(info.state).name, 'name': info.name,
             'topology': info.topology or None,
             'database': None if info.kind == NodeKind.CLIENT else info.database or None,
             'condition': info.condition or condition_of_master(description, info)}
            for info in description.nodes if kind in (None, info.kind)]


def id_of(text: str, description: DescribeCluster.Answer,
          kinds: Collection[int] = tuple(NodeKind)) -> str:
    """Resolve a node id, or else a name, among the nodes of these kinds; raise Nothing."""
    nodes = [info for info in description.nodes if info.kind in kinds]
    ids = [info.id for info in nodes if info.name == text]
    if any(info.id == text for info in nodes) or not ids and re.fullmatch(ID, text):
        return text                     # the primary explains an unknown id better
    if len(ids) == 1:
        return ids[0]
    if description.primary is None:
        raise Nothing(description.reason)
    raise Nothing('%s is the name of %s: give the id' % (text, ' and '.join(ids)) if ids
                  else 'there is no node %s: see `neoctl print node`' % text)


def condition_of_master(description: DescribeCluster.Answer, info: NodeInfo) -> str:
    """Warn of a master without a state file, forgotten or lost, where other masters have one."""
    voters = description.table.masters if description.table is not None else ()
    forgotten = (info.kind == NodeKind.MASTER and info.state == NodeState.RUNNING and voters
                 and info.id not in voters)
    return 'does not vote: started without --state' if forgotten else ''


def table_of(description: DescribeCluster.Answer) -> Table:
    if description.table is None:
        raise Nothing('there is no partition table yet: the cluster is %s%s' % (
            state_of(description), description.reason and ', ' + description.reason))
    return description.table


def pt(description: DescribeCluster.Answer, first: int = 0, last: int | None = None,
       node: str | None = None) -> Data:
    """Return partitions `first` to `last` inclusive, of all storages or only of `node`."""
    table = PartitionTable.unpack(table_of(description))
    last = table.partitions - 1 if last is None else last
    if not first <= last < table.partitions:
        raise Nothing('there are no partitions %d to %d: the table has partitions 0 to %d'
                      % (first, last, table.partitions - 1))
    states = {info.id: NodeState(info.state) for info in description.nodes
              if info.kind == NodeKind.STORAGE}
    storages = sorted({*table.storages(), *states}, key=node_order)
    if node is not None:
        if node not in storages:
            raise Nothing('there is no storage %s' % node)
        storages = [node]
    return {'ptid': table.ptid, 'replicas': table.replicas, 'partitions': table.partitions,
            'first': first, 'storages': [
                {'id': storage, 'state': states.get(storage, NodeState.UNKNOWN).name,
                 'cells': table.letters(storage)[first:last + 1]} for storage in storages]}


def ids(description: DescribeCluster.Answer) -> Data:
    table = description.table
    return {'ptid': table[1] if table else None,
            'last_oid': last(description, description.last_oid),
            'last_tid': last(description, description.last_tid),
            'last_time': moment(description.last_tid),
            'cluster_id': description.cluster_id and description.cluster_id.hex()}


def last(description: DescribeCluster.Answer, id: int) -> str | None:
    """Format an id, or return None if it is unknown.  A serving primary knows it; in a new cluster
    it is 0."""
    serves = description.state == ClusterState.RUNNING and not description.reason
    return '0x%016x' % id if id or serves else None


def is_damaged(info: NodeInfo, partition: int) -> bool:
    """Return whether a copy cannot be relied on.  A lost file may have values of any partition."""
    return partition in info.broken or info.lacks_files


def may_lose(description: DescribeCluster.Answer) -> dict[str, int] | None:
    """Return how many storages, machines and, if labels have levels, zones can fail at once without
    stopping commits; None if it is not serving."""
    if description.table is None or description.state != ClusterState.RUNNING:
        return None
    homes = {info.id: info.topology for info in description.nodes
             if info.kind == NodeKind.STORAGE and info.state == NodeState.RUNNING}
    table = PartitionTable.unpack(description.table)
    broken = {(partition, info.id) for info in description.nodes
              for partition in (range(table.partitions) if info.lacks_files or info.refused
                                else info.broken)}
    needed = copies_needed(table, description.floor)
    storages, _, _ = balance.may_lose(table, homes, broken, needed)
    if storages < 0:
        return None
    servers = shared_servers(description.nodes)

    def reserve(domains: dict[str, str]) -> int:
        domains = merged(domains, servers)
        _, copies, _ = balance.may_lose(table, {id: domains[id] for id in homes}, broken, needed)
        return min(int(copies), quorum_reserve(description, table, domains))

    names = machine_names(description.nodes)
    alone = {id: id for id in homes}
    found = {'storages': min(storages, quorum_reserve(description, table, alone)),
             'machines': reserve(names)}
    if topology.has_zones(homes.values()):
        zone_names = {id: topology.zone(name) for id, name in names.items()}
        found['zones'] = reserve(zone_names)
    return found


def floor(description: DescribeCluster.Answer) -> Data | None:
    """Return the partitions whose commits wait for a second copy, or None if there are none."""
    if description.table is None or description.floor is None:
        return None
    table = PartitionTable.unpack(description.table)
    partitions = below_floor(table, description.floor)
    if not partitions:
        return None
    # The command refuses more copies than the cluster has storages for.
    staying = [node for node in description.nodes if node.kind == NodeKind.STORAGE
               and node.state != NodeState.PENDING and node.id not in table.leaving]
    text = '%s. To commit on one disk instead, run `neoctl set replicas %d`' % (
        waiting_text(table, description.floor), int(len(staying) > 1))
    return {'partitions': partitions, 'text': text}


def filling(description: DescribeCluster.Answer) -> list[Data]:
    """Return the number of out-of-date partitions and the progress of each storage that has any."""
    if description.table is None:
        return []
    table = PartitionTable.unpack(description.table)
    states = {info.id: NodeState(info.state) for info in description.nodes}
    progress = {report.storage: report for report in description.filling}
    return [{'id': id, 'state': states.get(id, NodeState.UNKNOWN).name,
             'rows': len(table.out_of_date[id]),
             'bytes': progress[id].bytes if id in progress else None,
             'seconds': progress[id].seconds if id in progress else None}
            for id in table.storages() if id in table.out_of_date]


def leaving(description: DescribeCluster.Answer) -> list[Data]:
    """Return the storages that will be dropped once their partitions are replicated elsewhere."""
    if description.table is None:
        return []
    table = PartitionTable.unpack(description.table)
    return [{'id': id, 'rows': table.rows_of(id)} for id in table.leaving
            if id not in table.drained]


def drained(description: DescribeCluster.Answer) -> list[Data]:
    if description.table is None:
        return []
    table = PartitionTable.unpack(description.table)
    return [{'id': id, 'rows': table.rows_of(id)} for id in table.drained]


def kept(description: DescribeCluster.Answer) -> list[Data]:
    """Return the storages with cells that are kept only because records are corrupt elsewhere."""
    if description.table is None:
        return []
    table = PartitionTable.unpack(description.table)
    found: dict[str, tuple[list[int], set[str]]] = {}
    broken = {info.id: set(info.broken) for info in description.nodes if info.broken}
    for partition, cells in enumerate(table.rows) if broken else ():
        corrupt = [id for id in table.readable[partition] if partition in broken.get(id, ())]
        if sum(state == CellState.UP_TO_DATE for state in cells.values()) > table.replicas:
            for id, state in cells.items():
                others = set(corrupt) - {id}
                if state == CellState.FEEDING and others:
                    partitions, ids = found.setdefault(id, ([], set()))
                    partitions.append(partition)
                    ids |= others
    ordered = sorted(found.items(), key=lambda item: node_order(item[0]))
    return [{'id': id, 'rows': partitions, 'broken': sorted(ids, key=node_order)}
            for id, (partitions, ids) in ordered]


def pack(description: DescribeCluster.Answer) -> Data | None:
    """Return the last pack, or None.  `state` is 'ordered' while it waits for earlier work to
    finish, then 'running', then 'done'; 'unknown' while the cluster does not run."""
    table = table_of(description)
    if not table.packed:
        return None
    reports = sorted(description.packing, key=lambda report: node_order(report.storage))
    storages = [{'id': report.storage, 'done': report.done / 1000, 'removed': report.removed,
                 'seconds': report.seconds} for report in reports]
    # A pack may be repeated up to the same tid, for garbage that was collected since.
    ordered = table.packed > packed_so_far(table.last_pack) or bool(description.pack_awaits)
    if ordered:
        state = 'ordered'
    elif any(report.done < 1000 for report in reports):
        state = 'running'
    elif not reports:
        state = 'unknown'
    else:
        state = 'done'
    return {'tid': '0x%016x' % table.packed, 'time': moment(table.packed),
            'state': state,
            'awaits': description.pack_awaits or None,
            'awaits_standby': ordered and description.pack_awaits_standby,
            'storages': [] if ordered else storages}


def backup(description: DescribeCluster.Answer) -> Data | None:
    if description.backup is None:
        return None
    found, age, most, obsolete = description.backup
    if found is None:
        text = 'none of the present data: ' + obsolete if obsolete else 'none is known'
        return {'tid': None, 'time': None, 'age': None, 'max_age': most or None,
                'too_old': bool(most), 'text': text} if most or obsolete else None
    too_old = 0 < most < age
    return {'tid': '0x%016x' % found.tid, 'time': utc(found.time), 'age': age,
            'max_age': most or None, 'too_old': too_old,
            'text': duration(age) + ' old' + (', more than ' + duration(most)) * too_old}


def following(description: DescribeCluster.Answer) -> Data | None:
    """Return a standby's upstream cluster and replication lag, or None for other clusters."""
    upstream = description.table and description.table.upstream
    if not upstream or upstream.ended is not None:
        return None
    milliseconds, transactions, more, trouble = description.lag or (None, None, False, '')
    behind = [] if milliseconds is None else [duration(milliseconds // 1000)]
    if transactions is not None:
        behind.append('at least ' * more + count(transactions, 'transaction'))
    text = 'cluster ' + upstream.cluster + (', %s behind' % ' and '.join(behind)) * bool(behind)
    if upstream.whole is not None:
        text += "; replicated data becomes visible once it is past the upstream's last pack"
    return {'cluster': upstream.cluster, 'cluster_id': upstream.cluster_id.hex(),
            'seconds': None if milliseconds is None else milliseconds / 1000,
            'transactions': transactions, 'trouble': trouble or None,
            'text': text + (trouble and '; replication is stalled: ' + trouble)}


def site(description: DescribeCluster.Answer) -> Data | None:
    """Return the role and the site epoch, with what is known of the other site.  The text is None
    for a cluster that has never had one."""
    table, status = description.table, description.site or SiteStatus('', None, None)
    if table is None:
        return None
    table = table._replace(site=Site(*table.site))      # the default is a plain tuple
    role, epoch, other = role_of(table).value, table.site.epoch, status.other
    attempts = [attempt for attempt in (status.attempt, other and other.attempt)
                if attempt and not attempt.failed]
    text = '%s, in epoch %d' % (role, epoch)
    if other is not None:
        text += '; cluster %s: %s, in epoch %d' % (
            other.cluster, role_of(other).value, other.site.epoch)
    if attempts:
        text += '; switchover: ' + attempts[0].text
    problem = status.problem or 'this cluster is read-only' * table.site.fenced
    return {'role': role, 'epoch': epoch,
            'since': utc(min(table.site.time, MAX_TIME)) if epoch else None,
            'switchover': attempts[0].text if attempts else None,
            'other': other and {'cluster': other.cluster, 'role': role_of(other).value,
                                'epoch': other.site.epoch},
            'problem': problem or None,
            'text': text if table.upstream or other or epoch or problem else None}


def policies(description: DescribeCluster.Answer) -> dict[str, Data]:
    """Return the value of each policy by name, with what the primary reports of it."""
    if description.table is None:
        return {}
    settings = Policies.of(description.table.policies)
    reports = {report.name: report for report in description.policies}
    found = {}
    values = {name: (policy.text(policy.of(settings)), policy.of(settings),
                     name in settings.suspended) for name, policy in POLICIES.items()}
    blobs = settings.blobs
    if blobs.buckets or blobs.grace != NO_BUCKETS.grace:
        values[BLOB_GRACE] = period_text(blobs.grace), blobs.grace, bool(blobs.suspended)
    for name, (text, seconds, suspended) in values.items():
        report = reports.get(name, PolicyStatus(name, '', '', ()))
        figures: Data = {}
        for figure, node, value in report.figures:
            if node is None:
                figures[figure] = value
            elif isinstance(figures.setdefault(figure, {}), dict):
                figures[figure][node] = value
        found[name] = {'value': text, 'seconds': seconds, 'suspended': suspended,
                       'status': report.text or None, 'problem': report.problem or None,
                       'figures': figures}
    return found


def staging(description: DescribeCluster.Answer) -> dict[str, Any] | None:
    if description.staging is None:
        return None
    source, time, is_unfinished = description.staging
    return {'source': source, 'refreshed': utc(time), 'unfinished': is_unfinished}


def blob_store(description: DescribeCluster.Answer) -> Data | None:
    """Return where new blobs go, or None if the cluster has never had a bucket."""
    settings = Policies.of(description.table.policies).blobs if description.table else NO_BUCKETS
    bucket = bucket_of(settings, settings.current)
    forgotten = ['%s is forgotten' % location_of(gone) for gone in forgotten_buckets(settings)]
    text = '; '.join([store_text(settings), *forgotten])
    return {'url': bucket and url_of(bucket), 'endpoint': bucket and bucket.endpoint or None,
            'above': settings.above, 'text': text} if settings.buckets else None


def maintenance(description: DescribeCluster.Answer) -> list[Data]:
    """Return the nodes in maintenance, and the seconds that remain (None: unknown)."""
    left = {figure.node: figure.value
            for report in description.policies for figure in report.figures
            if figure.name == MAINTENANCE_LEFT}
    return [{'id': entry.node, 'seconds': left.get(entry.node)}
            for entry in (description.table.maintenance if description.table else ())]


def security(description: DescribeCluster.Answer) -> tuple[Security | None, str]:
    """Return the protection, and the next step while it is CHANGING.  The protection is None if no
    outsider can reach the nodes, or if they do not report it."""
    running = [info for info in description.nodes if info.state == NodeState.RUNNING]
    by_kind: dict[Protection, list[str]] = {}
    for info in running:
        if info.kind != NodeKind.CLIENT and info.protection:
            by_kind.setdefault(Protection(info.protection), []).append(info.id)
    if not by_kind or by_kind.keys() == {Protection.TRUSTED}:
        return None, ''
    if by_kind.keys() == {Protection.TLS}:
        return Security.TLS, ''
    if by_kind.keys() == {Protection.SECRET}:
        if not description.protocols:   # the primary has not answered
            return None, ''
        if any(entry.version == NEO_2_9 for entry in description.protocols):
            return Security.OLD_HANDSHAKE, ''
        return Security.SECRET, ''
    uncertified = [id for kind in (Protection.OPEN, Protection.TRUSTED, Protection.SECRET)
                   for id in by_kind.get(kind, ())]
    if by_kind.keys() <= {Protection.OPEN, Protection.TRUSTED}:
        return Security.NONE, ''
    accept, connect = by_kind.get(Protection.ACCEPTS, ()), by_kind.get(Protection.CONNECTS, ())
    without = [info.id for info in running
               if not info.protection or info.protection == Protection.SECRET]
    names = {info.id: '%s (%s)' % (info.id, info.name) if info.name else info.id
             for info in running}
    for ids, wanted in ((uncertified, 'set %s on' % setting('tls', 'accept')),
                        (accept, 'set %s on' % setting('tls', 'connect')),
                        (without, 'give certificates to'),
                        (connect, 'remove %s on' % several_settings('tls', 'secret-file'))):
        if ids:
            return Security.CHANGING, wanted + ' ' + ', '.join(
                [names[id] for id in sorted(ids, key=node_order)])
    return Security.TLS, ''


def version(description: DescribeCluster.Answer) -> Data | None:
    """Return the cluster version, with a reminder while an upgrade is not finalized."""
    table = description.table
    if table is None:
        return None
    text = release = RELEASES[table.version]
    if table.version == CLUSTER_OLD:
        text += '; a primary of NEO %s raises it to %s by itself' % (CURRENT, PREVIOUS)
        if description.version_awaits:
            text += '. ' + description.version_awaits
    elif not is_finalized(table):
        text += (', not finalized: run `neoctl finalize` once everything runs NEO %s or later'
                 ' and you need no downgrade' % CURRENT)
    return {'release': release, 'finalized': is_finalized(table), 'text': text}


def oldest_release(description: DescribeCluster.Answer) -> Data | None:
    """Return the oldest connected release.  Newer nodes speak the primary's protocol version."""
    if not description.protocols or primary(description) is None:
        return None
    oldest = min(entry.version for entry in description.protocols)
    ids = [entry.id for entry in description.protocols if entry.version == oldest]
    text = name = _release_name(oldest)
    if len(ids) < len(description.protocols):
        text += ' on %s; the other nodes are newer' % ', '.join(sorted(ids, key=node_order))
    elif oldest < PRESENT:
        text += ' on the primary; other nodes may be newer'
    return {'oldest': name, 'text': text}


def _release_name(version: int) -> str:
    if version < OLDEST:                # a primary of NEO 2.9 admits these
        return 'older than ' + RELEASE_NAMES[OLDEST]
    return RELEASE_NAMES.get(version, 'later than ' + RELEASE_NAMES[PRESENT])


def has_room(found: Data) -> bool:
    """Return whether the summary `found` has enough storages for the configured copies."""
    return bool(found['storages_running'] > found['replicas'])


def summary(description: DescribeCluster.Answer) -> Data:
    found = nodes(description)
    protection, step = security(description)
    storages = [node for node in found if node['kind'] == 'storage']
    return {'cluster': description.cluster, 'state': state_of(description),
            'reason': description.reason, 'primary': primary(description),
            'storages': len(storages),
            'storages_running': sum(node['state'] == 'RUNNING' for node in storages),
            'storages_pending': sum(node['state'] == 'PENDING' for node in storages),
            'clients': sum(node['kind'] == 'client' for node in found),
            'partitions': description.partitions,
            'placement': Placement(description.partitions, description.table.run).name
            if description.table else None,
            'replicas': description.table[2] if description.table else None,
            'may_lose': may_lose(description),
            'floor': floor(description),
            'shared_servers': [server._asdict() for server in shared_servers(description.nodes)],
            'lacking': balance.lacking(PartitionTable.unpack(description.table))
            if description.table else [],
            'leaving': leaving(description),
            'drained': drained(description),
            'kept': kept(description),
            'filling': filling(description),
            'pack': pack(description) if description.table else None,
            'pack_gc': description.table.collects if description.table else None,
            'mounted_database': description.mounted or None,
            'pack_metadata': Policies.of(description.table.policies).prunes
            if description.table else None,
            'placeholders': Policies.of(description.table.policies).placeholders
            if description.table else None,
            'bypass_slow': description.bypass_slow,
            'staging': staging(description),
            'policies': policies(description),
            'blob_store': blob_store(description),
            'maintenance': maintenance(description),
            'size': description.size,
            'last_tid': last(description, description.last_tid),
            'last_time': moment(description.last_tid),
            'backup': backup(description),
            'old_backups': list(description.old_backups),
            'jobs': {problem.job: problem.text for problem in description.jobs},
            'following': following(description),
            'site': site(description),
            'release': oldest_release(description),
            'version': version(description),
            'security': protection and protection.value + (step and NEXT_STEP + step),
            'trouble': {node['id']: node['condition'] for node in found if node['condition']}}
