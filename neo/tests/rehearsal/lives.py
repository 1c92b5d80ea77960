"""Random lives of a site, with its backup in a directory or a bucket.  Afterwards, each moment is
restored by its time, and compared with what the site had."""
import os
import re
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from random import Random
from typing import NamedTuple

from ..advice import advised
from ..servers.seaweedfs import SeaweedFS, isolate_aws
from .disaster import forwarded_to
from .lab import Lab
from .life_model import Model, Moment
from .life_site import Application, Site, read_rest, read_until
from .mishaps import expect

SEEDS = '1 2 3 4'               # even ones back up into a bucket
AT_ONCE = 2                     # lives: they wait for much of the time
IN_PLACE = ['restore', '--in-place']
SECOND = timedelta(seconds=1)


class Target(NamedTuple):
    """The arguments of neoctl that restore a state."""
    words: list[str]
    state: int


class Life:
    """Each event returns whether it was possible."""

    def __init__(self, site: Site, seed: int) -> None:
        self._site = site
        self._random = Random(seed)
        self._undoing: Target | None = None
        self.model = Model()
        self.restored: list[str] = []           # the last tid after each restore

    def live(self) -> None:
        self._edit()
        self._back_up()
        events: list[Callable[[], bool]] = [
            *[self._edit] * 7, self._back_up, self._pack, self._truncate,
            self._restore_by_time, self._restore_by_tid, self._undo, self._lose_disk]
        self._random.shuffle(events)
        while events:
            # An event that is not possible yet keeps its turn.
            for event in events:
                if event():
                    events.remove(event)
                    break
            else:
                # Only an undoing can lack more than a commit.
                if self._undo in events and self._undoing is None:
                    events.append(self._restore_by_time)
                self._edit()
        self._back_up()

    def _note(self, event: str) -> None:
        self._site.say(str(self.model.note(event)))

    def _commit(self, application: Application, event: str) -> None:
        state = len(self.model.tids) + 1
        self.model.commit(state, application.commit(state))
        self._note(event)

    def _edit(self) -> bool:
        with self._site.application(self.model.state) as application:
            self._commit(application, 'edit')
        return True

    def _back_up(self) -> bool:
        self._site.back_up()
        self.model.back_up()
        self._note('backup')
        return True

    def _pack(self) -> bool:
        if len(self.model.intact) < 2:
            return False
        self._site.type('neoctl pack -y')
        self.model.pack()
        self._note('pack')
        return True

    def _truncate(self) -> bool:
        earlier = self.model.intact[:-1]
        if not earlier:
            return False
        state = self._random.choice(earlier)
        self._site.type('neoctl truncate -y ' + self.model.tids[state])
        self.model.truncate(state)
        self._resume('truncation')
        return True

    def _restore_by_time(self) -> bool:
        moments = self.model.restorable_moments()
        if moments:
            self._restore(self._at(self._random.choice(moments)), 'restore by time')
        return bool(moments)

    def _restore_by_tid(self) -> bool:
        states = self.model.restorable_states()
        if states:
            state = self._random.choice(states)
            target = Target([*IN_PLACE, '--at', self.model.tids[state]], state)
            self._restore(target, 'restore by tid')
        return bool(states)

    def _undo(self) -> bool:
        if self._undoing is None or self._undoing.state == self.model.state:
            return False
        self._restore(self._undoing, 'undoing')
        return True

    def _lose_disk(self) -> bool:
        if len(self.model.tids) < 4:    # the lost cluster must have a past to ask about
            return False
        self._back_up()                 # or the model would not know what survives
        self._site.replace_disk()
        self.model.lose_disk()
        self._undoing = None            # it names a branch of the lost cluster
        target = Target(IN_PLACE, self.model.last_saved)
        if self._random.random() < .5:
            target = self._at(self._random.choice(self.model.restorable_moments()))
        output = read_rest(self._site.start_restore(target.words))
        self._finish_restore(target, output, 'lost disk')
        return True

    def _at(self, moment: Moment) -> Target:
        return Target([*IN_PLACE, '--at', moment.text], moment.state)

    def _restore(self, target: Target, event: str) -> None:
        if self._random.random() < .5:
            output = self._restore_beside_application(target)
        else:
            output = read_rest(self._site.start_restore(target.words))
        before, found, _ = output.partition('truncating the cluster')
        expect(found, output)
        undo = advised(before, '`neoctl restore --in-place %s`')
        self._undoing = Target(undo, self.model.state)
        self._finish_restore(target, output, event)

    def _restore_beside_application(self, target: Target) -> str:
        """The application commits after the verification, and the undoing must have that too."""
        with self._site.application(self.model.state) as application:
            if self._random.random() < .7:
                restore = self._site.start_restore([*target.words, '--wait', '60'])
            else:
                restore = self._site.start_restore(target.words, on_terminal=True)
            output = read_until(restore, 'stop the applications now')
            self._note('verification of a restore')
            self._commit(application, 'edit while a restore waits')
        return output + read_rest(restore)

    def _finish_restore(self, target: Target, output: str, event: str) -> None:
        self._site.say(output)
        self._site.back_up()
        self.model.restore(target.state)
        self.restored.append(self.model.tids[target.state])
        self._resume(event)

    def _resume(self, event: str) -> None:
        with self._site.application(self.model.state):
            self._note(event)
        self._site.machine.run('neoctl resume -y')


class Overview:
    """The end of `neobackup --list`.  Its times are rounded down to seconds."""

    def __init__(self, listing: str) -> None:
        _, found, self.text = listing.partition('the site can be restored to any time\n')
        expect(found, 'there is no overview:\n' + listing)
        self._ranges = [(_parse(first), _parse(last))
                        for first, last in re.findall(r'between (.+) UTC and (.+) UTC', self.text)]

    def includes(self, time: datetime) -> bool:
        return any(first + SECOND <= time <= last for first, last in self._ranges)

    def excludes(self, time: datetime) -> bool:
        return not any(first <= time < last + SECOND for first, last in self._ranges)


def _parse(text: str) -> datetime:
    return datetime.fromisoformat(text).replace(tzinfo=UTC)


def _judge(site: Site, life: Life) -> list[str]:
    """Restore each moment, and return the faults."""
    site.type('supervisorctl stop neoserver')       # or the backup would outgrow the listing
    listing = site.listing()
    site.say(listing)
    overview = Overview(listing)
    faults = ['the overview lacks the restore to ' + tid
              for tid in life.restored if tid not in overview.text]
    right = 0
    for moment in life.model.moments:
        answer = site.state_at(moment.text)
        if isinstance(answer, str):
            site.say('%s is refused: %s' % (moment, answer))
            if life.model.must_restore(moment):
                faults.append('%s is refused, although a backup has it: %s' % (moment, answer))
            if overview.includes(moment.time):
                faults.append('%s is refused, although the overview includes it' % moment)
        elif answer != moment.state:
            faults.append('%s is restored as state %d' % (moment, answer))
        else:
            right += 1
            if overview.excludes(moment.time):
                faults.append('%s is restored, although the overview excludes it' % moment)
    required = sum(map(life.model.must_restore, life.model.moments))
    site.say('%d of %d moments are restored, and %d had to be'
             % (right, len(life.model.moments), required))
    return faults


def _live(lab: Lab, store: SeaweedFS, site: Site, seed: int) -> list[str]:
    with forwarded_to(lab, site.machine, store):
        if seed % 2:
            site.install()
        else:
            site.install_with_bucket('s3://neo/life-%d' % seed, store.endpoint)
        life = Life(site, seed)
        life.live()
        faults = ['seed %d: %s' % (seed, fault) for fault in _judge(site, life)]
    site.say('\n'.join(faults) or 'all answers are right')
    if not faults:
        site.machine.power_off()
    return faults


def rehearse(lab: Lab) -> None:
    isolate_aws(os.environ)
    expect(SeaweedFS.program(), 'there is no SeaweedFS: run tools/install-s3-servers')
    seeds = map(int, os.environ.get('NEO_REHEARSAL_SEEDS', SEEDS).split())
    # Only one thread may add machines to the lab.
    sites = {seed: Site(lab, 'life%d' % seed) for seed in seeds}
    with SeaweedFS() as store, ThreadPoolExecutor(AT_ONCE) as pool:
        lives = [pool.submit(_live, lab, store, site, seed) for seed, site in sites.items()]
        faults = [fault for life in lives for fault in life.result()]
    expect(not faults, '\n'.join(faults))
