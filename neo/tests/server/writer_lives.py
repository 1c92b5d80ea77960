"""Random lives of a site, its copies and their one backup, for the rule about who writes.

The clusters follow `decide` and `next_beat`.  The truth is kept apart from that: who has written
what and when, and what each cluster could have seen.  It uses no token and no claim."""
import copy
from dataclasses import dataclass, field
from random import Random

from ...cluster.writer_claims import merged
from ...protocol.limits import WRITER_TURN
from ...server.backups.right_to_write import (BEAT, SILENCE, Data, Facts, Record, Turn, Verdict,
                                              decide, is_own, next_beat)

TICK = 5
CALM = 3 * SILENCE              # after which every cluster has come to a decision
REFUSING = Verdict.WATCH, Verdict.OUTDATED


@dataclass
class Member:
    has_place: bool = True
    is_up: bool = True
    saved: tuple = ()           # claims on its volume
    saved_in: str | None = None
    # These last as long as its job.
    verdict: Verdict | None = None
    writes: bool = False
    beat_at: float = 0
    seen: tuple | None = None   # a record, and the time

    def restart_job(self):
        self.writes = False
        self.seen = None


@dataclass
class Cluster:
    name: str
    id: int
    members: list
    commits: list = field(default_factory=list)
    noted: tuple = ()
    is_running: bool = False
    is_serving: bool = False
    is_new: bool = False
    holder: tuple = (None, 0)   # the number of a member, and the end of its turn
    # The truth.
    versions_known: set = field(default_factory=set)    # of the record: its own, or its original's
    unsent: int = 0
    foreign_seen: set = field(default_factory=set)
    has_served_without_backup: bool = False

    @property
    def writers(self):
        return [member for member in self.members if member.is_up and member.has_place]


@dataclass
class Place:
    record: Record | None = None
    commits: list = field(default_factory=list)
    cluster_id: int | None = None
    has_earlier: bool = False
    # The truth.
    version: int = 0
    author: str = ''


class Life:

    def __init__(self, seed):
        self.rnd = Random(seed)
        self.now = 10_000.0
        self.place = Place()
        self.is_readable = True
        self.mirror = None
        self.vanished_from = set()      # the ids of clusters whose backup has vanished
        self.count = 0
        self.story = []
        self.met = set()                # the rows of the table that this life has shown
        self.clusters = []
        self.start(self.new_cluster())

    def unique(self):
        self.count += 1
        return self.count

    def check(self, holds, rule, cluster):
        assert holds, '%s: %s\n%s' % (cluster.name, rule, '\n'.join(self.story))

    # -- what the product does --------------------------------------------------------------------
    def run(self, seconds):
        for _ in range(int(seconds // TICK)):
            self.now += TICK
            for cluster in self.rnd.sample(self.clusters, len(self.clusters)):
                if cluster.is_running:
                    for member in cluster.writers:
                        self.step(cluster, member)

    def step(self, cluster, member):
        if not self.is_readable:
            member.restart_job()
            if member.verdict not in REFUSING and not cluster.is_new:
                cluster.is_serving = True
        elif member.writes:
            self.follow(cluster, member)
        else:
            self.look(cluster, member)

    def ask(self, cluster, member, insists=False):
        cluster.noted = merged(cluster.noted, member.saved)
        number = next(at for at, other in enumerate(cluster.members) if other is member)
        holder, until = cluster.holder
        if insists or holder == number or until <= self.now:
            cluster.holder = number, self.now + WRITER_TURN
            return Turn.OWN
        return Turn.OTHER

    def note(self, cluster, member, claim):
        cluster.noted = merged(cluster.noted, [claim], wins_tie=True)
        member.saved = merged(member.saved, [claim], wins_tie=True)

    def claim_of(self, cluster):
        record = self.place.record
        claims = [claim for claim in cluster.noted if record is None or claim.site == record.site]
        return claims[-1] if claims else None

    def data_of(self, cluster):
        place = self.place
        if not place.commits:
            return Data.NOT_BEGUN if place.has_earlier else Data.NO_SITE
        if place.cluster_id != cluster.id:
            return Data.OF_OTHER_CLUSTER
        return Data.ALL if set(place.commits) <= set(cluster.commits) else Data.LACKING

    def look(self, cluster, member):
        record = self.place.record
        is_other = member.seen is None or member.seen[0] != record
        has_changed = is_other and member.seen is not None and member.seen[0] is not None
        if has_changed and self.is_foreign(cluster):
            cluster.foreign_seen.add(0)         # stands for the version that it saw before
        if is_other:
            member.seen = record, self.now
        turn = self.ask(cluster, member)
        data = self.data_of(cluster)
        _, since = member.seen
        decision = decide(Facts(record, self.claim_of(cluster), data, turn, self.now - since,
                                has_changed, saved_in=member.saved_in, is_new=cluster.is_new,
                                is_serving=cluster.is_serving))
        self.judge_look(cluster, turn, decision.verdict)
        member.verdict = decision.verdict
        if decision.claim:
            self.note(cluster, member, decision.claim)
        if decision.verdict is Verdict.WAIT and data is Data.ALL and record:
            member.saved_in = record.tenure
        if decision.verdict in (Verdict.WRITE, Verdict.TAKE_OVER):
            self.judge_writing(cluster)
            self.beat(cluster, member, decision.verdict is Verdict.TAKE_OVER)
            member.writes = True
            cluster.is_new &= data is not Data.NO_SITE
        if decision.verdict not in REFUSING and not cluster.is_new:
            cluster.is_serving = True

    def beat(self, cluster, member, is_takeover=False, has_stopped=False, arrives=True):
        place = self.place
        last = place.record or Record('site %d' % self.unique(), 0, '')
        claim = self.claim_of(cluster) if place.record else None
        claim, record = next_beat(last, claim, '%032x' % self.rnd.getrandbits(128), is_takeover)
        self.note(cluster, member, claim)
        if is_takeover:
            cluster.unsent = 0
        # A copy would repeat a write that has not arrived, so that counts for both.
        version = cluster.unsent or self.unique()
        cluster.versions_known.add(version)
        cluster.unsent = 0 if arrives else version
        if not arrives:
            return
        place.record = record._replace(has_stopped=has_stopped, written=self.now)
        place.version = version
        place.author = cluster.name
        member.beat_at = self.now + BEAT
        if is_takeover:
            self.beat(cluster, member, has_stopped=has_stopped)

    def may_beat(self, cluster, member):
        return self.ask(cluster, member) is Turn.OWN and is_own(self.claim_of(cluster),
                                                                self.place.record)

    def follow(self, cluster, member):
        place = self.place
        if member.saved_in and place.record is None:
            member.restart_job()
            return
        if self.now >= member.beat_at:
            if not self.may_beat(cluster, member):
                member.restart_job()
                return
            self.beat(cluster, member)
        # The backup's own lock keeps a deposed writer out until it has noticed.
        if place.author == cluster.name and cluster.commits and not cluster.is_new:
            self.check(cluster.id not in self.vanished_from, 'it has begun again alone', cluster)
            self.check(set(place.commits) <= set(cluster.commits), 'it forks the backup', cluster)
            place.commits = list(cluster.commits)
            place.cluster_id = cluster.id
            member.saved_in = place.record.tenure

    # -- the table --------------------------------------------------------------------------------
    def is_foreign(self, cluster):
        return self.place.record is not None and self.place.version not in cluster.versions_known

    def judge_look(self, cluster, turn, verdict):
        place = self.place
        is_refused = verdict in REFUSING
        if cluster.is_serving or cluster.has_served_without_backup:
            self.check(not is_refused, 'a site that has served is refused', cluster)
        if self.is_foreign(cluster) and turn is Turn.OWN and not cluster.is_new:
            cluster.foreign_seen.add(place.version)
            # A backup that it has never written counts only once that has commits.
            cluster.has_served_without_backup |= cluster.is_serving and self.has_had_right(cluster)
        if self.data_of(cluster) is Data.LACKING and not cluster.is_serving:
            if not (cluster.has_served_without_backup or cluster.is_new):
                self.check(is_refused, 'it lacks commits, and is admitted', cluster)
                self.met.add('lacks commits')
        if self.data_of(cluster) is Data.LACKING and turn is Turn.OWN and cluster.is_serving:
            cluster.has_served_without_backup = True
        if place.author == cluster.name and self.data_of(cluster) is Data.ALL:
            if not cluster.foreign_seen:
                self.check(not is_refused, 'the last writer is refused', cluster)
        if verdict is Verdict.EMPTIED:
            self.met.add('emptied')

    def has_had_right(self, cluster):
        record = self.place.record
        return record is not None and any(claim.site == record.site for claim in cluster.noted)

    def judge_writing(self, cluster):
        place = self.place
        if not place.commits:
            cluster.foreign_seen.clear()
            return
        self.check(not cluster.is_new or place.author == cluster.name,
                   'a new cluster takes a site over', cluster)
        if self.is_foreign(cluster):
            self.check(len(cluster.foreign_seen) < 2, 'it has seen production write', cluster)
            self.check(self.now - place.record.written >= SILENCE, 'the writer is alive', cluster)
            self.met.add('snapshot')
        cluster.foreign_seen.clear()
        cluster.has_served_without_backup = False

    def judge_calm(self):
        """Somebody must be writing, if any running cluster has the right to."""
        running = [cluster for cluster in self.clusters if cluster.is_running and cluster.writers]
        writing = [cluster for cluster in running if any(it.writes for it in cluster.writers)]
        assert len(writing) <= 1, '\n'.join(self.story)
        for cluster in writing:
            self.check(sum(it.writes for it in cluster.writers) == 1, 'two members write', cluster)
            self.check(cluster.is_serving or cluster.is_new, 'the writer is refused', cluster)
        for cluster in running:
            if self.data_of(cluster) is not Data.ALL or cluster.is_new:
                continue
            if len(cluster.foreign_seen) > 1:
                self.met.add('copy')
            elif self.has_had_right(cluster) and not self.was_misled(cluster):
                self.check(writing, 'it has all transactions, and nobody writes', cluster)
                self.met.add('continues')

    def was_misled(self, cluster):
        """A mirror or an empty place changes the record too, which looks like a living writer."""
        return any(line.endswith(('mirror', 'empty')) for line in self.story) and any(
            claim.rival for claim in cluster.noted)

    # -- what happens to the site -----------------------------------------------------------------
    def new_cluster(self):
        number = self.unique()
        members = [Member()]
        if self.rnd.random() < .6:
            members += [Member(self.rnd.random() < .7) for _ in range(2)]
        self.clusters.append(Cluster('cluster %d' % number, number, members, is_new=True))
        return self.clusters[-1]

    def start(self, cluster):
        if cluster.is_running:
            return
        cluster.is_running = True
        cluster.is_serving = False
        for member in cluster.members:
            member.is_up = True
            member.verdict = None
            member.restart_job()

    def commit(self, cluster):
        if cluster.is_running and cluster.is_serving:
            cluster.commits.append(self.unique())

    def crash(self, cluster):
        cluster.is_running = False

    def stop(self, cluster, arrives=True):
        for member in cluster.writers if cluster.is_running and self.is_readable else ():
            if member.writes and self.may_beat(cluster, member):
                self.beat(cluster, member, has_stopped=True, arrives=arrives)
        self.crash(cluster)

    def crash_within_beat(self, cluster):
        self.stop(cluster, arrives=False)

    def lose_member(self, cluster):
        if len(cluster.members) > 1 and all(member.is_up for member in cluster.members):
            self.rnd.choice(cluster.members).is_up = False

    def return_member(self, cluster):
        for member in cluster.members:
            if not member.is_up:
                member.is_up = True
                member.restart_job()

    def snapshot(self, cluster):
        twin = copy.deepcopy(cluster)
        twin.name = 'copy %d of %s' % (self.unique(), cluster.name)
        twin.is_running = False
        self.clusters.append(twin)

    def add_cluster(self, cluster):
        self.start(self.new_cluster())

    def accept(self, cluster):
        """A person makes this cluster the site, in a generation of its own."""
        place = self.place
        is_silent = place.record is None or self.now - place.record.written >= SILENCE
        if not (cluster.is_running and cluster.writers and self.is_readable and is_silent):
            return
        for member in cluster.members:
            member.restart_job()
        self.ask(cluster, cluster.writers[0], insists=True)
        self.beat(cluster, cluster.writers[0], is_takeover=True, has_stopped=True)
        place.has_earlier |= bool(place.commits)
        place.commits = []
        self.vanished_from.clear()
        self.mirror = None
        cluster.foreign_seen.clear()
        cluster.is_new = cluster.has_served_without_backup = False
        cluster.is_serving = True

    def outage(self, cluster):
        self.is_readable = not self.is_readable

    def mirror_place(self, cluster):
        if self.place.commits:
            self.mirror = copy.deepcopy(self.place)

    def return_mirror(self, cluster):
        if self.mirror and not self.place.commits:
            self.place = copy.deepcopy(self.mirror)
            self.vanished_from.clear()
            for member in [member for other in self.clusters for member in other.members]:
                member.restart_job()

    def empty(self, cluster):
        """Only the writer's cluster is left: others may not know that the place had a backup."""
        knows = all(member.saved_in for member in cluster.members if member.has_place)
        if self.place.commits and self.place.author == cluster.name and knows:
            self.vanished_from.add(cluster.id)
            self.clusters = [cluster]
            self.place = Place()

    def live(self, steps):
        events = [*[self.commit, self.start] * 4, self.crash, self.stop, self.crash_within_beat,
                  self.lose_member, self.return_member, self.snapshot, self.snapshot, self.accept,
                  self.outage, self.mirror_place, self.return_mirror]
        self.run(BEAT)
        for _ in range(steps):
            rare = [self.empty] if self.vanished_from else [self.empty, self.add_cluster]
            event = self.rnd.choice(rare if self.rnd.random() < .03 else events)
            cluster = self.rnd.choice(self.clusters[-4:])
            self.story.append('%d: %s: %s' % (self.now, cluster.name, event.__name__))
            event(cluster)
            seconds = self.rnd.choice([0, 0, TICK, BEAT, 30, 70, CALM])
            self.run(seconds)
            if seconds == CALM and self.is_readable:
                self.judge_calm()
