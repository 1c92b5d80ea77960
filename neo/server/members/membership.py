"""Where a neoserver stands among the members of its list: one pure function of what they say about
themselves (docs/design/members.md)."""
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from ...cluster.addresses import readable
from ...cluster.balancing.topology import DEFAULT_COPIES
from ...protocol.types import PlaceState, ServerState
from .survivors import advice_after_loss

IN_BACKUP = ('this cluster is new, and the site is in the backup of the server %s. If the volumes'
             ' are lost, run `neoctl restore --in-place` there. To begin an empty site, run'
             ' `neoctl resume --accept-data` there')
UNKNOWN_BACKUP = ('this cluster is new, and the backup of the server %s, which may have the site,'
                  ' cannot be read: see the log there')
UNKNOWN_MEMBER = ('this cluster is new, and a backup may have the site, but %s. To begin a site'
                  ' without that server, run `neoctl resume --accept-data` on %s')
LOST = ('the volumes of %s are empty, so the cluster cannot start. If the earlier volumes are lost,'
        ' run `neoctl restore --in-place`')
LEFT_OVER = ('%s, so its master and storage stay stopped. To join that site, set the files of this'
             ' volume aside: run `%s`, and restart the server. If this volume has the real site,'
             ' stop the other servers instead, and restart this one')
OF_OTHER_CLUSTER = 'this volume belongs to another cluster than the site on the other servers'
OF_THE_PAST = 'this volume is from the past of the site on the other servers'
OUTDATED = ('the backup of the server %s shows that this cluster may be outdated, or a copy. The'
            ' log of that server says what to do')
CONTESTED = ('another site is running on %s, and only the backup can tell which one is outdated. If'
             ' this server cannot read its backup, see its log')
STRANGER = 'the volume of the server %s belongs to another cluster: see the log there'
WITHOUT = 'the cluster cannot start without the data of %s. %s'
INCOMPLETE = ('a new site begins only once all of its servers answer, but %s. If the site is new,'
              ' and has one server so far, remove the others from NEO_MASTERS: it can grow later')
ALONE = 'the site still runs on one server, because %s'
DEPLOY_ALONE = ('deploy this server alone, with only its own name in NEO_MASTERS (in the chart:'
                ' `replicas: 1`). The site can grow again after that')
SCALED_DOWN = 'the site was scaled down: ' + DEPLOY_ALONE
NOT_EMPTIED = 'the server %s has yet to empty its retired volume: see the log there'
NOT_ADDED = 'this server is added once %s has the same NEO_MASTERS'
ONE_COPY = ('the site has only one copy, so the loss of one server stops it. %s `neoctl set'
            ' replicas %d`, and then `neoctl tweak`')
DIRECTORIES = ('%s back up into different directories, so a restore may miss the latest commits.'
               ' Give all servers the same bucket, or only one of them a directory')
NOT_READ = PlaceState.UNKNOWN, PlaceState.UNREADABLE


class Member(NamedTuple):
    """A server that has answered.  Its volume's cluster `is_running`, and `admits` applications."""
    host: str
    state: ServerState
    is_running: bool = False
    admits: bool = False


class Absent(NamedTuple):
    host: str
    reason: str


@dataclass(frozen=True)
class Running:
    """The cluster that the server's admin node sees."""
    id: bytes
    has_data: bool = False              # transactions, and no unfinished restore
    admits: bool = False                # applications
    primary: str = ''                   # its host
    copies: int = 1
    is_sole: bool = False               # only one master votes
    has_pending: bool = False           # storages that wait to be added
    hosts: frozenset[str] = frozenset()         # of the running storages that have copies


@dataclass(frozen=True)
class View:
    own: Member
    peers: tuple[Member, ...]
    absent: tuple[Absent, ...] = ()
    cluster: Running | None = None
    has_waited: bool = False            # its cluster has been down for longer than a start takes

    @property
    def members(self) -> tuple[Member, ...]:
        return self.own, *self.peers

    @property
    def own_cluster(self) -> Running | None:
        """The running cluster, if the volume of this server belongs to it."""
        is_own = self.cluster is not None and self.cluster.id == self.own.state.cluster_id
        return self.cluster if is_own else None

    @property
    def is_growing(self) -> bool:
        return self.own.state.is_growing

    @property
    def is_scaled_down(self) -> bool:
        """Whether this server is the one that has stayed, and still has the list of before."""
        return bool(self.own.state.retired) and not self.is_growing

    @property
    def listed(self) -> int:
        return len(self.members) + len(self.absent)

    @property
    def empty(self) -> list[Member]:
        return [member for member in self.members if member.state.cluster_id is None]

    @property
    def retired(self) -> list[Member]:
        """The peers that a scale-down has dropped, and that still have their files."""
        return [peer for peer in self.peers if _has_retired(self.own.state, peer.state)]

    @property
    def of_same_cluster(self) -> list[Member]:
        return [peer for peer in self.peers if peer not in self.retired
                and peer.state.cluster_id == self.own.state.cluster_id]

    @property
    def of_other_clusters(self) -> list[Member]:
        return [peer for peer in self.peers
                if peer.state.cluster_id not in (None, self.own.state.cluster_id)]

    @property
    def strangers(self) -> list[Member]:
        """The peers that belong to another cluster, which has admitted applications."""
        return [peer for peer in self.of_other_clusters if not peer.state.awaits_restore]

    @property
    def running_strangers(self) -> list[Member]:
        return [peer for peer in self.strangers if peer.is_running]

    @property
    def other_sites(self) -> list[Member]:
        """The strangers whose cluster admits applications now.  An outdated one does not."""
        return [peer for peer in self.strangers if peer.admits]


class Standing(NamedTuple):
    has_site: bool = False              # the new volume need not wait for a restore any longer
    refusal: str = ''                   # why it has to; '' while that is not known yet
    contest: str = ''                   # why applications wait for its backup to be read
    gives_way: bool = False             # its unused cluster is to be set aside, to join the site
    is_left_over: bool = False          # its master and storage are to stay stopped
    has_copies: bool = False            # its storage has, although its master was never added
    is_replaceable: bool = False        # the others run the site without it
    why_down: str = ''
    problems: tuple[str, ...] = ()
    # While its cluster admits no applications, what the backups of the others may say about it:
    objection: str = ''                 # one of them has commits that it lacks
    is_starting: bool = False           # they will be looked at soon, or are being looked at
    is_joining: bool = False            # a member that answers can look only once it has joined
    lacks_answer: bool = False          # a server that may have one is silent, or has not joined
    predecessors: tuple[str, ...] = ()  # of its cluster, as the others know them; in hexadecimal
    is_retired: bool = False            # by a scale-down: the volume is to be emptied


def standing(view: View, set_aside_command: str) -> Standing:
    """For example, all three volumes are new, and their masters have created a cluster.  It has the
    site once all three servers report that their backups have none."""
    if view.own.state.cluster_id is None:
        cluster = view.cluster
        if cluster and view.own.host in cluster.hosts:
            return Standing(has_site=cluster.has_data and cluster.admits, has_copies=True)
        return Standing(why_down=_why_down(view), problems=_as_newcomer(view))
    if _is_retired(view):
        return Standing(is_retired=True)
    if _gives_way(view):
        return Standing(gives_way=True)
    if why := _why_left_over(view):
        text = LEFT_OVER % (why, set_aside_command)
        return Standing(is_left_over=True, why_down=text, problems=(text,))
    if not view.own.state.awaits_restore:
        is_replaceable = view.own_cluster is not None and not view.own.state.is_sole
        return _as_member(view)._replace(contest=_why_contested(view), why_down=_why_down(view),
                                         is_replaceable=is_replaceable, problems=_problems(view))
    if _has_site(view):
        return _as_member(view)._replace(has_site=True)
    return Standing(refusal=_refusal(view), why_down=_why_down(view))


def why_not_together(view: View) -> str:
    """Return why the listed members cannot act as one, or ''."""
    for host, reason in view.absent:
        return 'the server %s does not answer (%s)' % (host, reason)
    for peer in view.peers:
        if set(peer.state.masters) != set(view.own.state.masters):
            return 'the server %s has other NEO_MASTERS (%s)' % (
                peer.host, ' '.join(map(readable, peer.state.masters)))
    return ''


def why_not_grow(view: View) -> str:
    """Return why the server that ran alone does not add the others yet, or ''."""
    for peer in view.of_other_clusters:
        return ('the volume of the server %s belongs to another cluster. Unless that is the real'
                ' site, give it an empty one' % peer.host)
    if view.retired:
        return NOT_EMPTIED % hosts(view.retired)
    return why_not_together(view)


def has_grown(view: View) -> bool:
    """Return whether the growth is complete, also if a person has typed its commands."""
    cluster = view.own_cluster
    if cluster is None or view.own.state.is_sole:
        return False
    return cluster.copies > 1 and len(cluster.hosts) > 1


def has_lost_majority(view: View) -> bool:
    """Return whether most of the members are back with empty volumes, beside the rest of a
    cluster.  Beside a server that runs alone, they are newcomers."""
    if _those(view.members, lambda state: state.is_sole):
        return False
    return view.listed < 2 * len(view.empty) and len(view.empty) < len(view.members)


def has_every_copy(view: View) -> bool:
    """Return whether the cluster keeps more copies than volumes are empty."""
    return bool(_those(view.members, lambda state: state.copies > len(view.empty) > 0))


def hosts(members: Iterable[Member]) -> str:
    return ' and '.join(sorted(member.host for member in members))


def _those(members: Iterable[Member], test: Callable[[ServerState], object]) -> list[Member]:
    return [member for member in members if test(member.state)]


# -- a start --------------------------------------------------------------------------------------
def _as_member(view: View) -> Standing:
    """Any member may become the primary, but perhaps only one of them can read the backup."""
    known = {id.hex() for peer in view.of_same_cluster for id in peer.state.predecessors}
    found = Standing(predecessors=tuple(sorted(known)))
    cluster = view.own_cluster
    if cluster is None:
        return found._replace(is_starting=True, lacks_answer=True)
    if cluster.admits:
        return found
    # A server that runs alone is no witness: its backup says nothing about this cluster.
    fellows = _those(view.of_same_cluster,
                     lambda state: not (state.is_sole or state.awaits_restore))
    witnesses = [peer for peer in fellows if peer.is_running]
    if outdated := _those(witnesses, lambda state: state.is_outdated):
        return found._replace(objection=OUTDATED % outdated[0].host)
    looking = _those(fellows, lambda state: state.is_looking)
    is_connecting = any(not peer.is_running for peer in looking)
    lacks_answer = _lacks_answer(view, witnesses)
    return found._replace(is_starting=any(peer.is_running for peer in looking),
                          is_joining=is_connecting or lacks_answer and _has_newcomer(view),
                          lacks_answer=lacks_answer)


def _has_newcomer(view: View) -> bool:
    """Return whether a new volume with a backup is about to join the cluster."""
    if view.is_growing:                 # they are added only once it admits applications
        return False
    with_backup = _those([*view.empty, *view.of_same_cluster],
                         lambda state: state.place != PlaceState.NONE)
    return bool(_those(with_backup, lambda state: state.awaits_restore))


def _lacks_answer(view: View, witnesses: list[Member]) -> bool:
    if view.is_growing:                 # its backup may be as old as its volume
        return bool(view.absent)
    if _those([view.own, *witnesses], lambda state: state.place == PlaceState.OWN):
        return False
    with_backup = _those(view.peers, lambda state: state.place != PlaceState.NONE)
    return bool(view.absent) or any(peer not in witnesses for peer in with_backup)


# -- a new volume ---------------------------------------------------------------------------------
def _has_site(view: View) -> bool:
    own = view.own.state
    same = view.of_same_cluster
    cluster = view.own_cluster
    if cluster is None:
        return False
    if own.place == PlaceState.OWN or _those(same, lambda state: not state.awaits_restore):
        return True
    if view.is_growing:                 # it decides as a lone server does
        return own.place <= PlaceState.FREE
    # The others may be separate daemons, or behind a firewall.
    if cluster.has_data and (cluster.admits or not view.peers):
        return True
    may_have_site = _those(view.members, lambda state: state.place > PlaceState.FREE)
    is_complete = len(same) == len(view.peers) and not view.absent
    return is_complete and not may_have_site


def _refusal(view: View) -> str:
    if view.own_cluster is None:
        return ''
    if taken := _those(view.members, lambda state: state.place == PlaceState.TAKEN):
        return IN_BACKUP % taken[0].host
    if view.absent:
        return UNKNOWN_MEMBER % (why_not_together(view), view.own.host)
    if unknown := _those(view.members, lambda state: state.place == PlaceState.UNREADABLE):
        return UNKNOWN_BACKUP % unknown[0].host
    return ''


def _as_newcomer(view: View) -> tuple[str, ...]:
    for peer in view.running_strangers:
        if len(peer.state.masters) == 1:
            return NOT_ADDED % peer.host,
    return ()


# -- after a scale-down ---------------------------------------------------------------------------
def _is_retired(view: View) -> bool:
    """A volume that the site uses is never retired, whatever a snapshot of another one says."""
    own = view.own.state
    if own.retired or view.cluster and view.own.host in view.cluster.hosts:
        return False
    return bool(_those(view.of_same_cluster, lambda state: _has_retired(state, own)))


def _has_retired(stayed: ServerState, other: ServerState) -> bool:
    """A volume that was started by force since may have commits that no other one has."""
    was_forced = not set(other.left_timelines).issubset(stayed.left_timelines)
    return other.identity in stayed.retired and not was_forced


# -- two clusters ---------------------------------------------------------------------------------
def _gives_way(view: View) -> bool:
    """A server that starts alone on an empty volume creates a cluster, which its backup keeps
    closed.  So do all members while the volume with the site is missing."""
    cluster = view.own_cluster
    is_unused = view.has_waited if cluster is None else not cluster.has_data
    return view.own.state.awaits_restore and is_unused and bool(view.other_sites)


def _why_left_over(view: View) -> str:
    if _is_from_before_growth(view) or _is_from_before_forced_start(view):
        return OF_THE_PAST
    if _is_of_other_cluster(view):
        return OF_OTHER_CLUSTER
    # It must not serve while the member that has shown this restarts.
    if view.own.state.is_held and view.absent:
        same = view.of_same_cluster
        if not (same or view.is_growing):
            return OF_OTHER_CLUSTER
        if all(peer.state.is_held for peer in same):
            return OF_THE_PAST
    return ''


def _is_from_before_growth(view: View) -> bool:
    """Its master believes that it is the only one, but another master has a vote in its cluster."""
    own = view.own.state
    if not (own.is_growing and own.is_sole):
        return False
    # The state may be older than the answers of the others, who may just have been added.
    cluster = view.own_cluster
    if not (own.is_held or cluster and cluster.is_sole):
        return False
    return bool(_those(view.of_same_cluster,
                       lambda state: not (state.is_sole or state.timeline in own.left_timelines)))


def _is_from_before_forced_start(view: View) -> bool:
    """Masters that have the same list settle this by themselves: the old ones follow."""
    own = view.own.state
    later = _those(view.of_same_cluster, lambda state: own.timeline in state.left_timelines)
    if own.is_growing or own.retired:   # its master lists no other
        return bool(later)
    return bool(_those(later, lambda state: state.is_sole and _runs_alone(state)))


def _runs_alone(state: ServerState) -> bool:
    return state.is_growing or len(state.masters) == 1


def _is_of_other_cluster(view: View) -> bool:
    own = view.own.state
    if own.is_sole and not own.is_held and own.place in (*NOT_READ, PlaceState.OWN):
        return False                    # the backup may show that the others are the leftovers
    if _was_replaced(view):
        return True
    if view.of_same_cluster:
        return False
    if own.is_held:
        return bool(view.strangers)
    if _rivals(view):
        return True
    cannot_run = view.has_waited and not (own.is_sole or view.absent)
    return cannot_run and bool(view.other_sites)


def _was_replaced(view: View) -> bool:
    """Two volumes from before a restore have a majority, and the restored cluster has lost its
    own.  A site that is already serving continues, and then the other volume is held."""
    own = view.own.state
    if view.own_cluster and view.own_cluster.admits:
        return False
    successors = _those(view.strangers, lambda state: own.cluster_id in state.predecessors)
    # The site may have returned to these files since, and have been restored from that cluster.
    return bool(_those(successors,
                       lambda state: not (state.is_held or state.cluster_id in own.predecessors)))


def _rivals(view: View) -> list[Member]:
    """Such a site has a master at this address, so its applications would come here too."""
    masters = set(view.own.state.masters)
    return _those(view.other_sites,
                  lambda state: not state.is_sole and set(state.masters) == masters)


def _why_contested(view: View) -> str:
    own = view.own.state
    if own.is_sole and own.place in NOT_READ and (rivals := _rivals(view)):
        return CONTESTED % hosts(rivals)
    return ''


# -- the status -----------------------------------------------------------------------------------
def _why_down(view: View) -> str:
    if view.cluster is not None or not view.has_waited or view.running_strangers:
        return ''
    if held := _those(view.strangers, lambda state: state.is_held):
        return STRANGER % held[0].host
    missing = sorted([member.host for member in view.empty] + [peer.host for peer in view.absent])
    survivors = _those(view.members, lambda state: state.copies > len(missing))
    if survivors and view.listed < 2 * len(missing):
        states = {member.host: member.state for member in view.members}
        return WITHOUT % (' and '.join(missing), advice_after_loss(states, view.own.host))
    if has_lost_majority(view):
        return LOST % hosts(view.empty)
    why = why_not_together(view)
    if len(view.empty) < len(view.members):
        return '' if view.absent else why
    if view.absent:
        return INCOMPLETE % why
    # The masters may still remember a cluster whose last volume was emptied too.
    return why or LOST % hosts(view.empty)


def _problems(view: View) -> tuple[str, ...]:
    """Only the server of the primary reports what concerns the whole site."""
    cluster = view.own_cluster
    if cluster is None or cluster.primary != view.own.host or view.is_growing:
        return ()
    found = [STRANGER % peer.host for peer in view.of_other_clusters]
    if cluster.copies == 1 and not view.is_scaled_down:
        first_step = 'Run `neoctl add all`,' if cluster.has_pending else 'Run'
        found.append(ONE_COPY % (first_step, min(view.listed, DEFAULT_COPIES) - 1))
    with_directory = _those(view.members, lambda state: state.directory)
    if len({member.state.directory for member in with_directory}) > 1:
        found.append(DIRECTORIES % hosts(with_directory))
    return tuple(found)
