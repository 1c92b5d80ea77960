"""A second site: following, a cut line, a switchover, a takeover, a trial, and the way back."""
import re

from ....cluster.monitoring import health
from ....local.process import poll
from ..life import Life, operation
from ..model import EMPTY, Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .history import pack_site, worker_has_ended

WORKER = 5.0                    # seconds; in a drill, it then waits for the other site


def follows(life: Life) -> bool:
    return bool(life.other.upstream) and not life.other.orphaned


def take_over(life: Life, site: Site, command: str = 'set cluster STOPPING_BACKUP') -> None:
    assert site.upstream
    life.say(site.must(*command.split()))
    site.wait()
    site.disconnect()
    if not site.orphaned and site.head is not EMPTY:
        site.oids |= site.upstream.oids
    _, advice = health.check(site.cluster.describe())
    record_promotion(life, site)
    if '`neoctl resume --accept-data`' in advice:       # it was promoted in the middle of a copy
        life.say(site.must('resume', '--accept-data'))


def record_promotion(life: Life, site: Site) -> None:
    """A site whose upstream has had policies runs the worker once, which may delete chunks."""
    upstream, site.upstream = site.upstream, None
    assert upstream
    poll(lambda: worker_has_ended(site.cluster.describe()), WORKER, .05)
    copied = site.cluster.describe().table.upstream.whole
    if site.last_tid() > copied:
        site.head = upstream.head.at(copied)
        if site.head.tid != copied:     # the upstream has lost it since
            site.head = [version for version in life.model.versions if version.tid == copied][-1]
        life.record_deletions(site)
    site.head = life.offered_by(site)


def start_following(site: Site, *command: str) -> tuple[str, int]:
    def answer() -> tuple[str, int] | None:
        said, status = site.ctl(*command)
        waits = status and re.search('no admin node|in a few seconds', said)
        return None if waits else (said, status)
    site.connect()
    site.wait()
    found: tuple[str, int] = poll(answer, DEADLINE, .05) or ('no admin node copies', 1)
    return found


@operation(8, when=lambda life: not follows(life), then='catch_up switch trial_switch delete drill')
def follow(life: Life) -> None:
    """Make the other site a standby; after a refusal, do what the manual says."""
    site = life.other
    if site.upstream:
        take_over(life, site)
    command = life.rnd.choice(['standby', 'standby', 'set cluster STARTING_BACKUP']).split()
    said, status = start_following(site, *command)
    if status and 'is in a drill' in said:      # the live site was promoted by hand
        said, status = start_following(site, 'set', 'cluster', 'STARTING_BACKUP')
    if status and '`neoctl drill --end`' in said:
        life.say('%s: %s' % (site, said))
        said, status = start_following(site, 'drill', '--end')
    if status:
        life.say('%s: %s' % (site, said))
        site.must('truncate', '-y', '0x0')
        site.packed = EMPTY
        said, status = start_following(site, *command)
    life.say('%s: %s' % (site, said))
    if status:
        raise Violation('refused', said)
    site.upstream, site.orphaned, site.head = life.live, False, EMPTY
    site.wait()


@operation(3, when=follows, then='switch trial_switch cut_line delete')
def catch_up(life: Life) -> None:
    """Wait until the standby has everything."""
    site, head = life.other, life.live.head
    site.connect()
    if not poll(lambda: site.last_tid() == head.tid and life.offered_by(site) is head,
                DEADLINE / 2, .05):
        raise Violation('standby is stuck', '%s has %s, not %s: %s' % (
            site, life.offered_by(site), head, site.ctl('print', 'summary')[0]))
    site.expect('stays incomplete', lambda it: 'data is incomplete' not in health.check(it)[1])
    site.head = head


@operation(0, when=lambda life: follows(life)
           and not life.live.head.descends_from(life.other.packed))
def copy_again(life: Life) -> None:
    """The upstream has gone back to before the standby's own pack.  The standby must say so, and
    keep what it has until the operator does what the message says."""
    site = life.other
    site.connect()
    refusal = r'was truncated to %#018x .*packed after that.*`neoctl truncate 0x0`' % (
        life.live.head.tid)
    if not poll(lambda: re.search(refusal, site.must('print', 'summary')), DEADLINE / 2, .05):
        raise Violation('no refusal', site.must('print', 'summary'))
    if 'packed after that' not in (said := site.ctl('print', 'summary', '--check')[0]):
        raise Violation('no warning', said)
    if not (found := life.offered_by(site)).descends_from(site.packed):
        raise Violation('wrong state', '%s has %s, before %s' % (site, found, site.packed))
    life.do('back_up_standby')
    take_over(life, site)
    site.must('truncate', '-y', '0x0')
    site.packed = EMPTY
    life.do('follow')
    life.do('catch_up')


@operation(2, when=lambda life: follows(life) and life.other.connected,
           then='commit delete use_many_oids pack truncate')
def cut_line(life: Life) -> None:
    life.other.disconnect()


def _has_folders(site: Site) -> bool:
    return len(list(site.head.history())) > 1


@operation(4, when=follows, then='commit commit follow follow finish_request undo pack')
def switch(life: Life) -> None:
    """Let the standby take over with what it has.  The next switch is the way back."""
    if life.rnd.random() < .4 or life.other.head is EMPTY:
        life.do('catch_up')
    if life.rnd.random() < .5:
        life.other.disconnect()
        life.one_of(['commit', 'delete', 'use_many_oids', 'use_many_oids'])
        life.one_of(['back_up', 'begin_request'])
    take_over(life, life.other)
    if _has_folders(life.other):
        life.live, life.other = life.other, life.live
        life.say('%s serves %s' % (life.live, life.live.head))


@operation(4, when=follows, then='commit commit switchover finish_request undo pack back_up'
           ' move_master')
def switchover(life: Life) -> None:
    """Swap the roles, from either site.  Nothing may be lost, or copied again."""
    life.do('catch_up')
    life.one_of(['commit', 'blob', 'delete', 'use_many_oids'])
    old, new = life.live, life.other
    old.connect()
    if not poll(lambda: not new.ctl('switchover', '-n')[1], DEADLINE / 2, .1):
        new.must('switchover', '-n')
    said, status = life.rnd.choice([old, new]).ctl('switchover')
    life.say(said)
    if status and 'for the running commits' not in said:    # of a request that was begun
        raise Violation('refused', said)
    if not status:
        new.wait()
        new.oids |= old.oids
        record_promotion(life, new)
        if not new.head.descends_from(old.head):
            raise Violation('lost', '%s has %s, not %s' % (new, new.head, old.head))
        old.upstream, old.orphaned = new, False
        life.live, life.other = new, old
    life.live.disconnect()


@operation(2, when=follows, then='commit catch_up switchover undo pack')
def takeover(life: Life) -> None:
    """Let the standby take over while the link is cut.  The old site must fence itself."""
    life.do('catch_up')
    old, new = life.live, life.other
    new.disconnect()
    life.one_of(['commit', 'use_many_oids', 'back_up'])
    take_over(life, new, 'takeover')
    life.live, life.other = new, old
    await_fence(old, new)
    life.do('follow')


def await_fence(old: Site, new: Site) -> None:
    def is_fenced() -> bool:
        ours, theirs = [site.cluster.describe().table for site in (old, new)]
        return bool((ours.site.fenced or ours.upstream and not ours.upstream.ended)
                    and ours.site.epoch == theirs.site.epoch)
    old.connect()
    if not poll(is_fenced, DEADLINE / 2, .05):
        raise Violation('not fenced', old.must('print', 'summary'))


@operation(2, when=follows, then='undo undo catch_up')
def trial_switch(life: Life) -> None:
    """Let the standby serve for a while, and follow again."""
    site = life.other
    if site.head is EMPTY:
        life.do('catch_up')
    take_over(life, site)
    if _has_folders(site):
        if life.rnd.random() < .5:
            life.serve(life.rnd.choice([Request.add, Request.delete]), site)
        if life.rnd.random() < .6:
            pack_site(life, site)
        life.check()
    life.do('follow')
