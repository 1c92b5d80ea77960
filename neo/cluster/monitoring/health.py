"""The status of a cluster for monitoring, its problems, and the recommended actions."""
from collections.abc import Collection
from itertools import groupby

from ...protocol.limits import FOLLOWER_LAG
from ...protocol.limits import MAX_NAME
from ...protocol.packets import DescribeCluster
from ...protocol.types import (ClusterState, NodeInfo, NodeKind, NodeState, Problem, Reach, Rebuild,
                               Severity)
from ..formatting import rows_text
from ..table.cluster_version import PREVIOUS, is_finalized
from ..table.floor import copies_needed
from ..table.incomplete import ACCEPT
from ..table.partition_table import PartitionTable
from ..table.policies import IN_RESERVE, REBUILD_AFTER, REPLACES
from ..table.sites import SiteRole, role_of
from . import problems as kinds
from .machines import machines
from .summary import (Data, Security, condition_of_master, drained, filling, floor, has_room,
                      is_damaged, may_lose, security, summary)

RESTORING = 'a restore has not finished: keep the applications stopped'
UNFINISHED = 'a migration has not finished'
MIGRATING = UNFINISHED + ': keep the applications stopped'
MIGRATION_IN_USE = ('a migration did not finish, and applications have committed since, so data may'
                    ' be missing: this warning ends with the next backup')
BACKUP_CHECK, MIGRATION, COPY = 'backup check', 'migration', 'copy'       # jobs
DIVERGED = 'diverged backup'            # a job too
AWAITED_RESTORE = 'awaited restore'     # and another
HELD_EXPIRY = 'backup expiry'           # likewise
MORE_COPIES = 'more copies'             # likewise
# After the directory in a failed check.  Notes store it.
HELD_MARK = ' (only its expiry, which left-out blobs hold back: see the log of the backup)'
WHY_DIVERGED = 'the cluster was emptied, cloned, force-started, or started from old disks'
NEEDS_RESTORE = 'A cluster with the wrong data also needs a restore: no decision changes its data'
DECIDE = ('Stop the backup job of any clone. If the cluster has the wrong data, restore the right'
          ' branch. Then run `neobackup --make-default` once, with this backup and that cluster, or'
          ' with a --branch from --list.')

OK, WARNING, CRITICAL = range(3)        # exit statuses of monitoring plugins
NAMES = 'OK', 'WARNING', 'CRITICAL'
SERVES = 'cluster'                      # subject of a problem of the whole cluster
SPLIT_BRAIN = 'split brain'
AT_FLOOR = 'floor'
DOWN = '%s is down'
GENERAL = 'general'                     # kind of a problem that its subject identifies
MASTER, STORAGE = NodeKind.MASTER, NodeKind.STORAGE


def check(description: DescribeCluster.Answer) -> tuple[int, str]:
    """Return `(status, why)`: WARNING if something needs attention, CRITICAL if applications cannot
    commit, or if both sites do."""
    wrong = find_problems(description)
    if not wrong:
        ids = ', '.join(in_maintenance(description))
        return OK, 'storages running: %d%s' % (summary(description)['storages_running'],
                                               ids and '; in maintenance: ' + ids)
    is_critical = any(problem.severity == CRITICAL for problem in wrong)
    return (CRITICAL if is_critical else WARNING), '; '.join([text for _, text in _lines(wrong)])


def _allows_old_handshake_in_vain(description: DescribeCluster.Answer) -> bool:
    protection, _ = security(description)
    table = description.table
    if protection is not Security.SECRET or table is None or is_finalized(table):
        return False
    # A standby does not list the applications that watch it.  The active site warns for both.
    return role_of(table) is not SiteRole.STANDBY


def is_stalled(description: DescribeCluster.Answer) -> bool:
    return not is_serving(description) or bool(floor(description)) or any(
        node.reach == Reach.BLOCKING for node in description.nodes)


def unreachable(description: DescribeCluster.Answer) -> dict[str, str]:
    """Return {node id: which peers cannot reach it, and what to do}."""
    return {node.id: problem.text for node in description.nodes for problem in node.problems
            if problem.kind == kinds.UNREACHABLE.name}


def bypassed(description: DescribeCluster.Answer) -> list[str]:
    """Return the ids of the storages that get no commits because they are slow."""
    return [node.id for node in description.nodes
            if any(problem.kind == kinds.BYPASSED.name for problem in node.problems)]


def slow_storages(description: DescribeCluster.Answer) -> list[str]:
    """Return the ids of the storages that are slow or flap, whether or not they are bypassed."""
    names = kinds.SLOW.name, kinds.BYPASSED.name
    return [node.id for node in description.nodes
            if node.kind == STORAGE and any(problem.kind in names for problem in node.problems)]


def catching_up(description: DescribeCluster.Answer) -> list[Data]:
    """Return the entries of `filling` for the storages that will become readable by themselves."""
    held = bypassed(description)
    return [storage for storage in filling(description)
            if storage['state'] == 'RUNNING' and storage['id'] not in held]


def in_maintenance(description: DescribeCluster.Answer) -> list[str]:
    """Return the nodes whose problems are not reported: those in maintenance, unless they have
    corrupt records, block commits, or are in trouble with the only readable copy of a partition."""
    if not (description.table and description.table.maintenance):
        return []
    table = PartitionTable.unpack(description.table)
    ids = {entry.node for entry in table.maintenance}
    return [node.id for node in description.nodes
            if node.id in ids and not node.broken and node.reach != Reach.BLOCKING
            and not (node.condition and (node.id,) in table.readable)]


def problems(description: DescribeCluster.Answer, silences: bool = True) -> list[tuple[str, str]]:
    """Return `(subject, text)` for `find_problems`, with one text for the condition of a node."""
    return _lines(find_problems(description, silences))


def find_problems(description: DescribeCluster.Answer, silences: bool = True) -> list[Problem]:
    """Return the problems, whose subject is a node id or a keyword.  While the cluster is not
    serving, nothing else is known for certain.  Unless it `silences` them, this includes the
    problems of nodes in maintenance."""
    if not is_serving(description):
        return [Problem(GENERAL, SERVES, Severity.CRITICAL, why_not_serving(description))]
    silenced = in_maintenance(description) if silences else []
    found = [problem for problem in _node_problems(description) if problem.subject not in silenced]
    for subject, text in _general_problems(description, silenced):
        is_critical = subject in (SPLIT_BRAIN, AWAITED_RESTORE, AT_FLOOR)
        severity = Severity.CRITICAL if is_critical else Severity.WARNING
        found.append(Problem(GENERAL, subject, severity, text))
    return found


def line(problem: Problem) -> str:
    """Return the text of a problem, so that it names its subject."""
    if _is_in_condition(problem):
        return '%s: %s' % (problem.subject, problem.text)
    return problem.text


def _is_in_condition(problem: Problem) -> bool:
    return problem.kind not in (GENERAL, kinds.DOWN.name)


def _lines(found: list[Problem]) -> list[tuple[str, str]]:
    lines = []
    for (subject, is_condition), group in groupby(
            found, lambda problem: (problem.subject, _is_in_condition(problem))):
        if is_condition:
            lines.append((subject, '%s: %s' % (subject, kinds.joined(group))))
        else:
            lines += [(subject, problem.text) for problem in group]
    return lines


def _node_problems(description: DescribeCluster.Answer) -> list[Problem]:
    found = [kinds.DOWN.problem(text=DOWN % node.id)._replace(subject=node.id)
             for node in _down(description)]
    for node in description.nodes:
        own = node.problems
        if not own and (text := condition_of_master(description, node)):
            own = (kinds.NO_VOTE.problem(text=text),)
        found += [problem._replace(subject=node.id) for problem in own]
    return found


def _general_problems(description: DescribeCluster.Answer,
                      silenced: Collection[str]) -> list[tuple[str, str]]:
    """Return `(keyword, text)` of each problem that is not one of a single node."""
    found = summary(description)
    wrong = [('filling', '%s is catching up' % storage['id'])
             for storage in catching_up(description)
             if storage['id'] not in unreachable(description) and storage['id'] not in silenced]
    if found['lacking']:
        wrong.append(('copies', '%s: fewer copies than configured' % rows_text(found['lacking'])))
    if found['floor']:
        wrong.append((AT_FLOOR, found['floor']['text']))
    elif found['replicas'] and (found['may_lose'] or {}).get('storages') == 0 and (
            not _has_reserve_with(description, silenced)):
        has_floor = description.floor and not description.floor.lifted
        wrong.append(('reserve', 'one more failure would stop commits' if has_floor
                      else 'no redundancy is left'))
    wrong += [(name, '%s: %s' % (name, policy['problem']))
              for name, policy in found['policies'].items()
              if policy['problem']]
    if is_restoring(description):
        wrong.append(('restore', RESTORING))
    wrong += found['jobs'].items()
    if _lacks_backup(found) and AWAITED_RESTORE not in found['jobs']:
        wrong.append(('backup', _backup_problem(description, found)))
    if _is_behind(found):
        wrong.append(('following', _following_problem(description, found)))
    if found['site'] and found['site']['problem']:
        is_split = description.site and description.site.is_split
        wrong.append((SPLIT_BRAIN if is_split else 'site', found['site']['problem']))
    protection, _ = security(description)
    if protection is Security.NONE:
        wrong.append(('security', 'anyone who can reach the cluster can read and change all data'))
    elif protection is Security.CHANGING:
        wrong.append(('security', 'peers without a certificate can still connect'))
    elif _allows_old_handshake_in_vain(description):
        wrong.append(('security', 'NEO %s may still connect without encryption, although it no'
                      ' longer runs here' % PREVIOUS))
    return wrong


def _has_reserve_with(description: DescribeCluster.Answer, ids: Collection[str]) -> bool:
    """Return whether a storage could be lost if these nodes were running and up to date."""
    if not ids:
        return False
    table = PartitionTable.unpack(description.table)
    running = {node.id: node for node in description.nodes
               if node.state == NodeState.RUNNING and not node.refused}
    needed = copies_needed(table, description.floor)
    return all(sum(id in ids or id in table.readable[partition] and id in running
                   and not is_damaged(running[id], partition) for id in cells)
               > needed[partition] for partition, cells in enumerate(table.rows))


def held_label(directory: str) -> str:
    """Return the name under which a backup reports that its expiry is held."""
    return (directory + HELD_MARK)[-MAX_NAME:]


def is_restoring(description: DescribeCluster.Answer) -> bool:
    if any(problem.job == COPY for problem in description.jobs):  # a promotion has marked the table
        return False
    return bool(description.table and description.table.restoring)


def _lacks_backup(found: Data) -> bool:
    return bool(found['backup'] and found['backup']['too_old'])


def _why_obsolete(description: DescribeCluster.Answer) -> str:
    return description.backup.obsolete if description.backup else ''


def _backup_problem(description: DescribeCluster.Answer, found: Data) -> str:
    if why := _why_obsolete(description):
        return 'the present data has no backup, because %s: run neobackup' % why
    if found['backup']['tid']:
        return 'the last backup is %s' % found['backup']['text']
    return 'no backup is known'


def _is_behind(found: Data) -> bool:
    following = found['following']
    return bool(following and (following['trouble'] or (following['seconds'] or 0) > FOLLOWER_LAG))


def _following_problem(description: DescribeCluster.Answer, found: Data) -> str:
    text = 'standby of %s' % found['following']['text']
    if description.site and description.site.other:
        return text
    return text + '. If that cluster is permanently lost, run `neoctl takeover`'


def _down(description: DescribeCluster.Answer) -> list[NodeInfo]:
    """Return the masters and storages that are down, except fully drained storages."""
    free = [storage['id'] for storage in drained(description) if not storage['rows']]
    return [node for node in description.nodes if node.kind in (MASTER, STORAGE)
            and node.state == NodeState.DOWN and node.id not in free]


def advice(description: DescribeCluster.Answer) -> list[str]:
    """Return the recommended actions, one sentence each."""
    if description.primary is None:
        return ['Start the masters, or find out why they are unreachable.']
    if description.state == ClusterState.STOPPING:
        return ['Wait until the cluster has stopped.']
    if description.awaits_start:
        return ['Start all storages. If the cluster is new, then run `neoctl start`.']
    if not is_serving(description):
        return ['Start the missing nodes. Only if they are permanently lost, run `neoctl start'
                ' --force`.']
    found = summary(description)
    assert description.table is not None
    expected = {*in_maintenance(description),
                *[pair.old for pair in Rebuild(*description.table.rebuild).replacements]}
    refused = [node.id for node in description.nodes if node.refused]
    expected.update(refused)
    down = [node for node in _down(description) if node.id not in expected]
    result = _restarts(description, {node.id for node in down}, expected)
    if refused:
        result.append('Give %s a valid certificate, and all nodes the same ca.crt: see'
                      ' docs/security.md. If their machine was removed or stolen, drop them.'
                      % ', '.join(refused))
    storages = [node.id for node in down if node.kind == STORAGE]
    if len(storages) > _replacements(found):
        rebuilds = found['policies'][REBUILD_AFTER]['seconds'] is not None
        in_place = 'start an empty one with the same name on that machine: it takes its place. Or '
        lost = storages[0] if len(storages) == 1 else 'STORAGE'
        result.append('If a storage is permanently lost, %sstart a new one, and run `neoctl drop'
                      ' %s`, `neoctl add all` and `neoctl tweak`.' % (
                          in_place if rebuilds else '', lost))
    cut_off = unreachable(description)
    result += ['Make %s reachable at its address%s.' % (
        id, ', or move the primary with `neoctl set primary MASTER`' * (id == description.primary))
        for id in cut_off if id not in refused]
    result += ['Repair the machine of %s, which then returns by itself. To keep all copies up to'
               ' date at the cost of speed, run `neoctl set bypass-slow false`.' % id
               for id in bypassed(description)]
    if should_add_all(found) and not is_growing(description):
        result.append('Run `neoctl add all`, then `neoctl tweak`, to use the new storages.')
    elif found['lacking']:
        result.append('%s to create the missing copies.' % (
            'Run `neoctl tweak`' if has_room(found) else
            'Start a new storage, and run `neoctl add all`, then `neoctl tweak`,'))
    protection, step = security(description)
    if protection is Security.CHANGING:
        result.append('To continue the change to TLS: %s.' % step)
    if _allows_old_handshake_in_vain(description):
        result.append('Once you need no downgrade, run `neoctl finalize`: the cluster then requires'
                      ' encryption.')
    if is_restoring(description):
        result.append('If `neobackup --restore` or `neomigrate` is no longer running, repeat it.'
                      ' The same goes for `neoctl restore --in-place`. To abandon the restore, run'
                      ' `neoctl truncate 0x0`, which deletes all data of the cluster.')
    is_migrating = any(problem.is_in_use is False for problem in description.jobs)
    if any(problem.is_in_use for problem in description.jobs):
        result.append('Keep the source of the migration, and check that the applications have its'
                      ' latest changes. Then run `neobackup`.')
    elif is_migrating:
        result.append('If `neomigrate` is no longer running, repeat it. To abandon the migration'
                      ' and delete all data of the cluster, run `neoctl truncate 0x0`.')
    if is_restoring(description) or is_migrating:
        result.append(ACCEPT + '.')
    if BACKUP_CHECK in found['jobs']:
        result.append('Run `neobackup --check` with the cluster again for each directory that'
                      ' failed, and follow its advice until it passes.')
    if DIVERGED in found['jobs']:
        result.append(DECIDE)
    if _lacks_backup(found) and AWAITED_RESTORE not in found['jobs']:
        result.append('Make a backup with `neobackup`, once no migration or restore is running.'
                      if _why_obsolete(description) else
                      'Make a backup, and find out why the last one failed or did not run.')
    if _is_behind(found):
        result.append('Check the upstream cluster and the network link to it. If it is permanently'
                      ' lost, run `neoctl takeover`.')
    if not down and not refused and found['filling']:
        result.append('Wait until all partitions are up to date before you stop another node.')
    return result


def _restarts(description: DescribeCluster.Answer, down: Collection[str],
              expected: Collection[str]) -> list[str]:
    """Return the advice for the nodes that are `down`, and for admin nodes unless their machine is
    `expected` to be away: one sentence if a whole machine is down."""
    result = []
    for machine in machines(description.nodes):
        ids = {node.id for node in machine.nodes}
        if machine.is_down and len(ids) > 1 and ids.intersection(down):
            result.append('Check the machine %s, and start %s again.' % (machine.name, machine.ids))
            continue
        for node in machine.nodes:
            text = 'Start %s%s again on %s.' % (
                node.name or node.id, node.name and ' (%s)' % node.id, machine.name)
            if node.id in down:
                result.append(text)
            elif node.kind == NodeKind.ADMIN and node.state == NodeState.DOWN and ids.isdisjoint(
                    expected):
                result.append('%s If it was retired, run `neoctl drop %s`.' % (text, node.id))
    return result


def _replacements(found: Data) -> int:
    """Return how many pending storages will take the place of absent ones without a command."""
    return len(found['policies'][REBUILD_AFTER]['figures'].get(REPLACES, ()))


def should_add_all(found: Data) -> bool:
    """Return whether to advise adding the pending storages.  One that waits to take the place of an
    absent storage may have a database that adding it would erase."""
    spared = found['policies'][REBUILD_AFTER]['figures'].get(IN_RESERVE, ())
    return found['storages_pending'] > len(spared) and not _replacements(found)


def is_growing(description: DescribeCluster.Answer) -> bool:
    """Return whether a neoserver will add the pending storages by itself."""
    return any(problem.kind == kinds.GROWTH.name
               for node in description.nodes for problem in node.problems)


def is_serving(description: DescribeCluster.Answer) -> bool:
    return bool(description.state == ClusterState.RUNNING and not description.reason
                and may_lose(description))


def why_not_serving(description: DescribeCluster.Answer) -> str:
    return 'the cluster is %s%s' % (ClusterState(description.state).name,
                                    description.reason and ': ' + description.reason)
