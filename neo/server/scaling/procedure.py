"""The steps of `neoctl scale-down` (docs/design/members.md, "Back to one server").  Each one is
found from the state of the cluster, so the command can be repeated after any interruption."""
import os
import sys
import time
from collections.abc import Callable
from contextlib import closing
from math import inf

from ...backup.location import parse_location
from ...cli.progress import Line
from ...cluster.formatting import count, printable
from ...commands import masters
from ...commands.base.connection import Connection
from ...commands.base.losses import knows_last_tid
from ...history.errors import reason
from ...local.control import Message
from ...protocol.packets import ChangeMasters, Retire, SetPrimary, SetReplicas
from ...protocol.types import ServerOrder, TurnRequest
from ...runtime.ask import NoAnswer, NotReady
from ..backups.backup_place import FAILURES, BackupPlace
from ..members import growth
from ..members.members import Members
from ..members.membership import DEPLOY_ALONE
from ..members.retired import Retired, RetiredNote
from ..own_cluster import last_backed_up
from ..volume import Volume
from .rules import Site, why_not_back_up, why_not_complete, why_not_stay

POLL = .3                       # seconds
ELECTION = 30.0                 # … for which the cluster may be down
HANDOVER = 180.0                # … in which the backup moves, even if its writer has died
RETIRING = 150.0                # … in which a server stops its nodes, or kills them
UNFINISHED = '%s. The site is not scaled down yet: keep all servers, and repeat this command'
DONE = 'the site now runs on %s alone. Next, ' + DEPLOY_ALONE
ABSENT = ('%s did not answer. Its volume has no vote any more. Delete that volume, or its files are'
          ' set aside there when it next starts beside this server')

Step = Callable[[Site], str]    # it returns what it is waiting for, or '' once it is done


class ScalingDown:
    """`facts` is the supervisor's description of the server.  The methods raise NoAnswer."""

    def __init__(self, directory: str, facts: Message, admin: Connection) -> None:
        self._directory = directory
        self._facts = facts
        self._admin = admin
        self._volume = Volume(directory)
        self._note = RetiredNote(self._volume.path)
        peers = [(host, port) for host, port in facts['peers']]
        self._members = Members(directory, tuple(facts['own']), peers)
        self._wanted_tid: int | None = None     # that the backup has to reach
        self._emptying: set[str] = set()        # the hosts whose volumes still have data

    def check(self) -> Site:
        """Return the site if it can be scaled down.  This changes nothing."""
        site = self._look()
        if site.leaving_hosts and (why := why_not_back_up(site.view)):
            raise NoAnswer(why)
        return site

    def _look(self) -> Site:
        members = self._members
        view = members.view()
        if why := why_not_stay(members.own, view):
            raise NoAnswer(why)
        description = members.describe_cluster()        # last: a silent member delays the view
        if not knows_last_tid(description) or description.table is None:
            raise NotReady('the cluster is not running: ' + description.reason)
        site = Site(members.own, view, description, self._volume.size_of_files())
        if why := why_not_complete(site):
            raise NoAnswer(why)
        return site

    def run(self) -> str:
        """Return what the operator does next."""
        site = self.check()             # again: the question may have waited for hours
        try:
            if site.leaving_hosts:
                self._scale_down()
            absent = self._look().view.absent
        except (NoAnswer, OSError) as error:
            raise NoAnswer(UNFINISHED % error) from error
        for server in absent:
            _say(ABSENT % server.host)
        return DONE % site.own[0]

    def _scale_down(self) -> None:
        # The backup comes first: if this server cannot write it, the site still has all copies.
        if self._facts['place']:
            self._repeat(self._take_backup, HANDOVER)
            self._repeat(self._save, HANDOVER)
            _say('this server writes the backup')
        self._repeat(self._take_lead, ELECTION)
        _say('its master is the primary')
        self._repeat(self._drop_storages, inf)
        _say('its storage has all data, and is the only one')
        self._repeat(self._drop_masters, HANDOVER)
        _say('its master is the only one')
        self._repeat(self._await_empty_volumes, RETIRING)
        if self._facts['place']:
            self._repeat(self._take_backup, HANDOVER)

    def _repeat(self, step: Step, seconds: float) -> None:
        """Take the step until it is done, and check the server again before each attempt."""
        line = Line(sys.stderr)
        answered = time.monotonic()
        until = min(answered + seconds, self._admin.until or inf)
        try:
            while True:
                try:
                    awaited = step(self._look())
                    answered = time.monotonic()
                except NotReady as error:
                    awaited = str(error)
                if not awaited:
                    return
                if time.monotonic() > min(until, answered + ELECTION):
                    raise NoAnswer('timed out: ' + awaited)
                line.status(printable(awaited))
                time.sleep(POLL)
        finally:
            line.keep()

    # -- the steps --------------------------------------------------------------------------------
    def _take_backup(self, site: Site) -> str:
        """The writer stops at its next beat, and the job of this server then continues."""
        if site.view.own.state.is_writing:
            return ''
        facts = self._facts
        os.environ.update(facts['environment'])
        place = parse_location(facts['place'])
        try:
            with closing(BackupPlace(place, facts['key_file'], self._directory)) as backup:
                writer = backup.writer
                writer.claims.ask(writer.key_of_turn(writer.read()), TurnRequest.INSIST)
        except NoAnswer:
            raise
        except FAILURES as error:
            raise NoAnswer('this server cannot read the backup: ' + reason(error)) from error
        time.sleep(1)                   # a bucket charges for each look
        return 'waiting until this server writes the backup'

    def _save(self, site: Site) -> str:
        """Only a file shows that the server can write.  In a bucket, it would take a minute."""
        is_first = self._wanted_tid is None
        if self._wanted_tid is None:    # applications may never stop committing
            self._wanted_tid = site.description.last_tid
        if last_backed_up(site.description) >= self._wanted_tid:
            return self._take_backup(site)
        if is_first:
            self._members.order(site.own, ServerOrder.SAVE, site.description.cluster_id)
        return 'waiting until the backup has the last commits'

    def _take_lead(self, site: Site) -> str:
        assert site.master is not None
        if site.description.primary == site.master.id:
            return ''
        self._admin.ask(SetPrimary(site.master.id, True))
        return 'waiting until its master is the primary'

    def _drop_storages(self, site: Site) -> str:
        """The primary removes a copy only after it has verified the one that stays."""
        table = site.table
        ids = {node.id for node in site.other_storages}
        if table.replicas:
            self._admin.ask(SetReplicas(0))
        elif not ids:
            return ''
        elif ids - set(table.leaving) or table.drained:
            self._note_retired(site)
            self._admin.ask(Retire(tuple(sorted(ids)), False))
        conditions = [node.condition for node in site.other_storages if node.condition]
        details = filter(None, [growth.progress(site.description), *conditions])
        return '; '.join(['verifying its copy, and dropping ' + count(len(ids), 'storage'),
                          *details])

    def _drop_masters(self, site: Site) -> str:
        if site.other_storages:
            raise NoAnswer('a storage was added meanwhile')
        self._note_retired(site)
        if not site.other_masters:
            return ''
        address = site.other_masters[0].address
        masters.change(self._admin.ask, ChangeMasters(None, address, False), self._admin.until)
        return 'dropping the other masters'

    def _note_retired(self, site: Site) -> None:
        assert site.master is not None and site.storage is not None
        cluster = self._volume.cluster()
        answered = [peer.state.identity for peer in site.view.of_same_cluster]
        voting = [master.identity for master in cluster.voting_masters]
        identities = [identity for identity in (*voting, *answered)
                      if identity is not None and identity != cluster.identity]
        hosts = *site.leaving_hosts, *[host for host, _ in self._members.peers]
        self._note.add(cluster, {site.master.id, site.storage.id},
                       Retired(tuple(identities), hosts))

    def _await_empty_volumes(self, site: Site) -> str:
        """Each server sees in the state of this one that it is retired.  It does not answer while
        it deletes its files."""
        view = site.view
        self._emptying |= {peer.host for peer in (*view.of_same_cluster, *view.retired)}
        self._emptying -= {member.host for member in view.empty}
        if not self._emptying:
            return ''
        return 'emptying the volume of ' + ' and '.join(sorted(self._emptying))


def _say(text: str) -> None:
    print(printable(text), file=sys.stderr, flush=True)
