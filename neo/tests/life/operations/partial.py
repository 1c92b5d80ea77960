"""How work is abandoned, and the oracle for what follows: whatever reports success or OK has all
acknowledged data, and the advice leads back to OK."""
import re
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from ....cluster.monitoring import health
from ....cluster.monitoring.summary import policies
from ....local.process import Process, poll
from .. import small_steps
from ..life import Life
from ..model import Version, Violation
from ..requests import Request
from ..sites import DEADLINE, Site
from .backups import KEEP, Backup, restored
from .standby import follows

SLICE = .001                    # seconds for which a process runs between two checks
NEWS = 5.0                      # seconds in which a standby learns what its upstream has done
# These operations leave the roles of the sites and their timelines alone.
EVERYDAY = 'commit', 'blob', 'delete', 'undo', 'pack', 'back_up', 'export', 'restart'


def start_in_small_steps(life: Life, name: str, *arguments: object) -> Process:
    return life.start(name, 'neo.scripts.' + name, *arguments, module=small_steps.__name__)


def abandon(life: Life, process: Process, is_due: Callable[[], object]) -> None:
    """Let a process run in slices, and kill it once that is due, unless it has ended by then."""
    def run_slice() -> object:
        process.signal(signal.SIGCONT)
        time.sleep(SLICE)
        process.signal(signal.SIGSTOP)
        return not process.runs or is_due()
    if not poll(run_slice, DEADLINE, SLICE):
        raise Violation('no progress', process.tail())
    life.say('%s is abandoned -> %d' % (process.name, process.kill()))


def work(life: Life, count: int) -> None:
    for request in life.rnd.choices(
            [Request.add, Request.edit, Request.delete, Request.upload], k=count):
        life.serve(request)


def do_other_things(life: Life) -> None:
    for _ in range(life.rnd.randint(1, 3)):
        life.one_of(EVERYDAY)


def new_backup(life: Life) -> Backup:
    """Return a directory that other operations do not use, so it may get partial data."""
    return Backup(life.directory / life.unique('nightly'))


def nightly(site: Site, backup: Backup) -> list[str]:
    """Return the arguments of a timer's neobackup."""
    return [*backup.place, *site.address, '--background-share', '100', '--keep', '%dd' % KEEP, '-y']


def check_latest(life: Life, backup: Backup, expected: Version) -> None:
    found = restored(life, backup)
    if found.state != expected.state:
        raise Violation('wrong state', 'the backup ends with %s, not %s' % (found, expected))


def try_partial(life: Life, site: Site, backup: Backup) -> None:
    """Try to use a site that lacks acknowledged data in several ways, in random order."""
    path = life.directory / life.unique('partial')
    copies = {
        'backup': ['neobackup', *nightly(site, backup)],
        'full backup': ['neobackup', *nightly(site, backup), '--full'],
        'export': ['neomigrate', '-s', site.cluster.masters, '-c', site.name, '-d', str(path),
                   '-b', '%s.blobs' % path]}
    uses = [*copies, 'restart']
    if site.upstream:
        uses.append('drill -n')
    if site is not life.live:           # the active site has nothing to take over
        uses.append('takeover')
    if site.last_tid():                 # else the operator has asked for an empty cluster
        uses += ['pack', 'switchover', 'print summary --check']
    for use in life.rnd.sample(uses, 4):
        if use == 'restart':
            site.restart()
            continue
        if use in copies:
            said, status = life.command(*copies[use])
            is_honest = status or 'incomplete' in said or 'is empty: nothing to' in said
        else:
            said, status = site.ctl('--timeout', '2', *use.split())
            life.say('%s$ neoctl %s -> %d %s' % (site, use, status, said))
            is_honest = status or use == 'drill -n' and 'incomplete' in said
        if not is_honest:
            raise Violation('partial passes as whole', '%s, %s: %s' % (site, use, said))


def commands_in(text: str) -> list[list[str]]:
    """Return the arguments of each neoctl command in a message."""
    return [command.split() for command in re.findall('`neoctl ([^`]+)`', text)]


def _problems(site: Site) -> dict[str, str]:
    """Leave out policies: they warn of the backups and standbys that a life leaves behind.
    Most of the time, only the standby watches the other site."""
    site.wait()
    description = site.cluster.describe()
    return {subject: text for subject, text in health.problems(description)
            if subject not in policies(description) and 'would not notice a takeover' not in text}


def _follow_advice(life: Life, site: Site, subject: str, text: str) -> None:
    if subject == 'backup':
        life.command('neobackup', *nightly(site, new_backup(life)))
    for command in commands_in(text):
        # Other commands are for a site that is lost, or give up data.
        if command in (['drill', '--end'], ['standby'], ['resume'], ['finalize']):
            life.say('%s is advised to %s: %s' % (site, ' '.join(command), site.ctl(*command)[0]))


def await_ok(life: Life, site: Site, known: set[str]) -> None:
    """Follow the site's advice until it has only problems with the `known` subjects."""
    def is_ok() -> bool:
        problems = _problems(site)
        for subject in sorted(problems.keys() - known):
            _follow_advice(life, site, subject, problems[subject])
        return problems.keys() <= known
    if not poll(is_ok, DEADLINE / 2, .3):
        raise Violation('dead end', '%s: %s' % (site, _problems(site)))


@contextmanager
def back_to_ok(life: Life) -> Iterator[None]:
    """After the block, the advice must end each problem that the sites did not have before."""
    while life.requests:
        life.do('finish_request')
    if life.continuous:
        life.do('stop_continuous_backup')
    if follows(life):
        life.do('catch_up')
    known = {site: set(_problems(site)) for site in life.sites}
    yield
    if follows(life):
        life.other.connect()
        await_ok(life, life.other, known[life.other])
        life.do('catch_up')
    await_ok(life, life.live, known[life.live])
