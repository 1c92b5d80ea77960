"""Data directories that are copied as people do it.  A storage must serve all data from the copy,
or change nothing and exit with the name of the file."""
import shutil
import signal
import subprocess
from pathlib import Path

from ....local.process import Process, poll
from ...needs import need_program
from ...process.copies import incomplete
from ..life import Life, operation
from ..model import Violation
from ..sites import DEADLINE, Site
from .partial import back_to_ok, do_other_things, work

VANISHED = 24                   # rsync's exit status if a file was removed meanwhile


def _rsync(source: Path, target: Path, name: str, *options: str) -> None:
    """Copy the files of one storage.  Unlike a person's passes, ours may be within one second."""
    need_program('rsync')
    done = subprocess.run([
        'rsync', '-a', '--sparse', '--modify-window=-1', '--include=/%s.sqlite*' % name,
        '--exclude=/*', *options, '%s/' % source, target], capture_output=True)
    assert done.returncode in (0, VANISHED), done.stderr


def _tar(source: Path, target: Path, name: str) -> None:
    """Unpack the files of one storage over those that exist."""
    names = [path.name for path in source.glob(name + '.sqlite*')]
    archive = subprocess.run(['tar', '-cf-', '--sparse', '--ignore-failed-read', *names],
                             cwd=source, capture_output=True)
    assert archive.returncode in (0, 1), archive.stderr     # 1: a file has changed meanwhile
    subprocess.run(['tar', '-xf-'], cwd=target, input=archive.stdout, check=True)


def _new_directory(life: Life) -> Path:
    path = life.directory / life.unique('files')
    path.mkdir()
    return path


def _swap(life: Life, site: Site, copy: Path) -> Path:
    """Give the storages the files in `copy`, and return the directory with their previous ones."""
    previous = _new_directory(life)
    for storage in site.cluster.storages:
        for path in site.files(storage):
            shutil.move(path, previous)
    for path in list(copy.iterdir()):
        shutil.move(path, site.cluster.directory)
    return previous


def _contents(site: Site, storage: Process) -> dict[str, bytes]:
    return {path.name: path.read_bytes() for path in site.files(storage)
            if path.suffix in ('.sqlite', '.sqlite-wal')}


def _start_or_copy_again(life: Life, site: Site, source: Path) -> None:
    cluster = site.cluster
    before = {storage: _contents(site, storage) for storage in cluster.storages}

    def is_complete() -> bool:
        for storage in [storage for storage in before if not storage.runs]:
            said = storage.tail(3)
            life.say(storage.tail(1))
            if not storage.wait() or storage.name + '.sqlite' not in said:
                raise Violation('crash', said)
            if not before.pop(storage).items() <= _contents(site, storage).items():
                raise Violation('changed before the refusal', said)
            _rsync(source, cluster.directory, storage.name, '--delete')
            storage.start()
        return not incomplete(cluster)
    cluster.start()
    if not poll(is_complete, DEADLINE / 2, .05):
        raise Violation('dead end', '%s: %s' % (incomplete(cluster), cluster.last_words()))


def _has_rsync(life: Life) -> bool:
    return shutil.which('rsync') is not None


@operation(2, when=_has_rsync, then='compare_copies back_up undo pack')
def move_in_two_passes(life: Life) -> None:
    """Copy all storages while they run, and again once they have stopped or crashed."""
    site = life.live
    cluster = site.cluster
    copy = life.rnd.choice([_rsync, _tar])
    stop = life.rnd.choice([cluster.stop, cluster.terminate, cluster.kill])
    target = _new_directory(life)
    life.say('%s, %s, and again' % (copy.__name__.strip('_'), stop.__name__))
    with back_to_ok(life):
        work(life, 2)
        for storage in cluster.storages:
            copy(cluster.directory, target, storage.name)
        do_other_things(life)
        work(life, 2)
        stop()
        for storage in cluster.storages:
            copy(cluster.directory, target, storage.name)
        _start_or_copy_again(life, site, _swap(life, site, target))
        life.check()


@operation(1, when=_has_rsync, then='compare_copies finish_request back_up')
def move_by_snapshot(life: Life) -> None:
    """The files of frozen storages belong together, so they must not be refused."""
    site = life.rnd.choice([life.live, *life.sites])
    snapshot = _new_directory(life)
    do_other_things(life)
    for storage in site.cluster.storages:
        _freeze(storage)
    for storage in site.cluster.storages:
        _rsync(site.cluster.directory, snapshot, storage.name)
    site.cluster.kill()
    shutil.rmtree(_swap(life, site, snapshot))
    site.restart()


def _freeze(process: Process) -> None:
    process.signal(signal.SIGSTOP)
    threads = Path('/proc/%d/task' % process.pid)
    assert poll(lambda: all('(stopped)' in path.read_text() for path in threads.glob('*/status')),
                DEADLINE)


@operation(1, when=_has_rsync, then='back_up pack')
def unpack_old_copy(life: Life) -> None:
    """Unpack a cold backup over the files of a crashed storage.  It must catch up."""
    site = life.live
    storage = life.rnd.choice(site.cluster.storages)
    cold = _new_directory(life)
    with back_to_ok(life):
        with site.stopped():
            _tar(site.cluster.directory, cold, storage.name)
        do_other_things(life)
        work(life, 2)
        storage.kill()
        work(life, 1)
        _tar(cold, site.cluster.directory, storage.name)
        _start_or_copy_again(life, site, cold)
        life.do('compare_copies')
