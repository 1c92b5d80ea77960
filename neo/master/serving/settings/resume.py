"""`neoctl resume` ends the suspensions that the cluster has begun by itself."""
from ....cluster.durations import period_words
from ....cluster.nodes.node import Peer, handles, refused
from ....cluster.notes.declared import EARLIER_BACKUP
from ....cluster.table.blob_settings import is_by_operator, suspension_text
from ....cluster.table.incomplete import ACCEPT, REASONS, is_partial
from ....cluster.table.policies import COLLECT_EVERY, KEEP_HISTORY
from ....protocol.packets import ResumePolicies
from ....protocol.types import Incomplete, NodeKind, Policies
from ...announcements import ordered
from ..parts import MasterWithServing

ACCEPTED = 'the data counts as complete although %s, so its backups replace the earlier ones'
NEW_SITE = 'applications may begin a new site in this empty cluster'


@handles(ResumePolicies, sender=NodeKind.ADMIN)
def resume(master: MasterWithServing, peer: Peer, packet: ResumePolicies, request_id: int) -> None:
    master.status.check_runs()
    master.check_no_change()
    table = master.tables.newest
    incomplete = master.serving.completeness.reason
    if not incomplete and master.imports.has_unfinished_migration():
        incomplete = Incomplete.MIGRATION       # the site is live, and only the warning is left
    accepts = packet.accepts_data and is_partial(incomplete)
    ends_wait = packet.accepts_data and master.serving.completeness.awaited_backup() is not None
    if not accepts:
        master.serving.completeness.check_resumption()
    elif master.serving.holds.has_importers():
        raise refused('a restore or a migration is still running: let it finish, or stop it')
    policies, effects = _resumed(table.policies)
    if accepts:
        effects = '; '.join(filter(None, [ACCEPTED % REASONS[incomplete], effects]))
    elif ends_wait:
        effects = '; '.join(filter(None, [NEW_SITE, effects]))
    changes = accepts or ends_wait or policies != table.policies
    if changes:
        master.check_writable()
    text = 'after resuming, ' + effects if changes else 'there is nothing to resume'
    rest = '; ' + suspension_text(policies.blobs) if policies.blobs.suspended else ''
    if incomplete is Incomplete.MIGRATION and not accepts:
        rest += '; %s. %s' % (REASONS[incomplete], ACCEPT)
    # Another truncation or takeover has the same words, but not the same timeline.
    plan = '%s %s' % (master.tables.history_of(table).hex(), effects)
    if packet.dry_run or not changes:
        master.answer(peer, request_id, ResumePolicies.Answer(text + rest, changes, plan))
        return
    if packet.plan not in (None, plan):
        raise refused('the suspensions have changed meanwhile: repeat the command')
    if accepts and master.serving.finished_restores.defers_end(peer, packet, request_id, resume):
        return
    answer = ResumePolicies.Answer('resumed: ' + effects + rest, True, plan)
    ordered(master, peer, '%s', answer.message)
    if accepts:
        master.imports.end_migration()
    if ends_wait:
        master.notes.put(EARLIER_BACKUP)
    master.serving.commands.write(peer, request_id, table.with_restore(False, policies), answer)


def _resumed(policies: Policies) -> tuple[Policies, str]:
    """Return the new policies, and what they may delete."""
    blobs, kept, effects = policies.blobs, policies.keep_history, []
    if KEEP_HISTORY in policies.suspended:
        effects.append('keep-history removes %s, including restored ones' % (
            'the revisions that were replaced more than %s ago' % period_words(kept) if kept
            else 'all old revisions'))
    if policies.suspended and policies.collect_every is not None:       # it needs both
        effects.append(COLLECT_EVERY + ' removes the objects that no kept revision refers to')
    if blobs.suspended and not is_by_operator(blobs):
        effects.append('objects in buckets are deleted once they have been unreferenced for %s,'
                       ' including those kept since %s'
                       % (period_words(blobs.grace), blobs.suspended))
        blobs = blobs._replace(suspended='')
    return policies._replace(suspended=(), blobs=blobs), '; '.join(effects)
