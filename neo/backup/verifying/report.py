"""The output of `--list` and `--check`."""
from collections.abc import Iterator

from ...cli.progress import MB
from ...cluster.formatting import duration
from ...cluster.ids import tid_text, time_of, utc
from ...cluster.monitoring.health import DECIDE, WHY_DIVERGED
from ...cluster.table.facts import Facts
from ...cluster.table.policies import POLICIES
from ...protocol.types import NO_POLICIES
from ..store.branches import Branch, not_diverged
from ..store.commits import last_commit
from ..store.directory import Directory
from ..store.errors import Damaged
from ..store.file_format import Name
from ..store.idle_periods import IdlePeriod
from .checking import contents_size
from .losses import NAMED
from .losses import warnings as warnings_of_losses

QUOTED = 200                    # characters of a transaction's user or description


def lines(directory: Directory, now: float) -> Iterator[str]:
    """Yield the restorable ranges, by branch."""
    if directory.any_file is not None:
        yield 'backup of cluster %s%s' % (
            directory.any_file.cluster, '' if directory.key is None else ', encrypted')
    idle_periods = directory.idle_periods.by_branch(directory.branches)
    for branch in directory.branches:
        if has_expired(branch):
            continue
        yield title(directory, branch, now)
        if len(directory.sides) > 1 or directory.unconfirmed:
            yield from provenance(directory, branch)
        for first, last in branch.spans():
            yield '  from %s to %s' % (tid_text(first), tid_text(last))
        if period := idle_periods.get(branch.number):
            yield '  ' + _idle_text(period)
        if not branch.spans():
            yield '  nothing can be restored'
        for loss in branch.losses(branch.last):
            yield '  lost: %s' % (loss,)
    if len(directory.branches) > 1 and (blobs := contents_size(directory, directory.intact)):
        yield '%.1f MB in total, with each blob counted once' % (
            (directory.size([*directory.intact, *directory.damaged]) + blobs) / MB)


def _idle_text(period: IdlePeriod) -> str:
    until = utc(time_of(period.until))
    if period.since == period.last:
        return 'current until %s: nothing was committed in between' % until
    return 'current until %s, since %s: nothing was committed in between' % (
        until, utc(time_of(period.since)))


def has_expired(branch: Branch) -> bool:
    """Return whether only later branches use its files."""
    return not (branch.problem or branch.spans()) and any(name.rewrite for name in branch.names)


def title(directory: Directory, branch: Branch, now: float) -> str:
    return 'branch %d: %s' % (branch.number, ', '.join(_facts(directory, branch, now)))


def provenance(directory: Directory, branch: Branch) -> Iterator[str]:
    """Yield the lines by which a person can tell whose branch this is."""
    if branch.files and branch.files[-1].hosts:
        writer, *masters = branch.files[-1].hosts
        yield '  hosts: masters at %s; backed up on %s' % (' '.join(masters), writer)
    else:
        yield '  hosts: not recorded'
    try:
        commit = last_commit(directory, branch, branch.latest() or branch.last)
    except Damaged as error:
        yield '  last commit: unknown, because %s' % error
        return
    if commit:
        yield '  last commit: %s, user "%s", description "%s"' % (
            tid_text(commit.tid), commit.user.decode(errors='replace')[:QUOTED],
            commit.description.decode(errors='replace')[:QUOTED])


def _facts(directory: Directory, branch: Branch, now: float) -> Iterator[str]:
    if branch.origin is not None and branch.origin.parent:
        yield 'continues from branch %d at %#018x' % (branch.origin.parent, branch.origin.fork)
    else:
        yield ('full backup' if branch.number == branch.copy
               else 'based on full backup %d' % branch.copy)
    if branch.is_rejected:
        yield 'REJECTED'
    elif branch.is_diverged:
        yield 'DIVERGED'
    elif branch in directory.unconfirmed:
        yield 'UNCONFIRMED'
    if branch.has_placeholders:
        yield 'COPY WITHOUT BLOBS'
    yield '%d file%s' % (len(branch.names), 's' * (len(branch.names) != 1))
    blobs = contents_size(directory, branch.names)
    yield '%.1f MB' % ((directory.size(branch.names) + blobs) / MB)
    if blobs:
        yield 'of which %.1f MB in blobs' % (blobs / MB)
    if branch.problem:
        yield 'DAMAGED'
    elif branch.incomplete_after:
        yield 'INCOMPLETE DATA after %#018x' % branch.incomplete_after
    elif branch.incomplete_after is not None:
        yield 'INCOMPLETE DATA'
    elif not branch.complete:
        yield 'unfinished'
    if branch.files:
        last = branch.files[-1].time
        yield 'last written %s (%s ago)' % (utc(last), duration(max(0, int(now - last))))


def divergence(directory: Directory) -> str:
    """Return the warning of an undecided fork or of a continued rejected branch, or ''."""
    if directory.undecided:
        default = directory.current or not_diverged(directory.branches)[-1]
        return ('%s diverged from branch %d: %s. Until you decide, nothing expires, and a restore'
                ' of a later point needs --branch. %s'
                % (_named(directory.undecided), default.number, WHY_DIVERGED, DECIDE))
    if directory.has_lost_decision:
        return '%s. %s' % (directory.decisions.problem, DECIDE)
    if directory.continued:
        return ('branch %d is rejected, but a cluster has continued it, so it does not expire.'
                ' Restores still follow the decision. %s'
                % (directory.continued[-1].number, DECIDE))
    return ''


def doubt(directory: Directory) -> str:
    """Return the warning of a full backup that a clone may have made, or ''."""
    if not directory.unconfirmed:
        return ''
    return ('it is unknown whether %s came from production or from a clone: packs had removed the'
            ' transactions to compare, and the hosts are not known to be those of the previous'
            ' branch. Backups and restores use it, but nothing expires. Compare the hosts in'
            ' --list, and stop the backup job of any clone. Then back up production once with'
            ' --make-default' % _named(directory.unconfirmed))


def rejection(directory: Directory) -> str:
    """Return the consequence of a new decision."""
    rejected = [branch for branch in directory.branches if branch.is_rejected]
    if not rejected:
        return 'no branch is rejected'
    return ('rejected %s, which --branch can still restore for one retention period'
            % _named(rejected))


def _named(branches: list[Branch]) -> str:
    return ' and '.join('branch %d' % branch.number for branch in branches)


def accepted_losses(directory: Directory) -> Iterator[str]:
    """Yield the reminder that each backup prints."""
    current = directory.current
    losses = current.losses(current.last) if current else []
    for loss in losses[:NAMED]:
        yield 'lost: %s' % (loss,)
    if losses:
        yield 'accepted losses: %d, see --list. A restore needs --lost-blobs' % len(losses)


def suspensions(facts: Facts) -> Iterator[str]:
    """Yield a line for each policy that is suspended in a restored cluster."""
    policies = facts.policies or NO_POLICIES
    for name in policies.suspended:
        policy = POLICIES[name]
        yield ('%s is suspended, so that nothing restored is removed. It is set to %s. If you keep'
               ' the restored cluster, resume it there: neoctl resume'
               % (name, policy.words(policy.of(policies))))


def problems(directory: Directory) -> list[str]:
    found = [text for _, text in sorted(directory.damaged.items())]
    found += [branch.problem for branch in directory.branches if branch.problem]
    if directory.has_lost_decision:
        found.append(directory.decisions.problem)
    return found


def lost_settings(directory: Directory) -> Iterator[str]:
    """Yield a warning if the last file has only settings, and is unusable.  A restore of any point
    in time takes the latest settings."""
    for branch in [branch for branch in not_diverged(directory.branches) if branch.files][-1:]:
        name = Name(branch.copy, branch.number, branch.last, branch.last)
        problem = directory.damaged.get(name)
        if name not in branch.names and directory.has_had_settings(name):
            problem = '%s is missing' % (name,)
        if problem:
            yield ('%s. It has no transactions, but a change of the policies or of pack-gc: check'
                   ' those after the restore' % problem)


def other_remedy(directory: Directory) -> str:
    current = directory.current
    harmed = {branch.copy for branch in directory.branches if branch.problem}
    if current is None or not harmed or current.copy in harmed:
        return 'make a backup with --full'
    return 'remove the files of full backup %s once you no longer need it: branch %d is intact' % (
        ' and '.join(map(str, sorted(harmed))), current.number)


def warnings(directory: Directory) -> list[str]:
    """Return what everybody who reads this backup should know."""
    found = [*warnings_of_losses(directory), divergence(directory), doubt(directory)]
    return list(filter(None, found))
