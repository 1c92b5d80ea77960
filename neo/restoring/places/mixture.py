"""A directory into which the backup of a lost cluster was fetched, after a new cluster had begun
its own there (docs/design/restores.md, "Earlier clusters")."""
import os
from collections.abc import Iterable
from contextlib import suppress
from math import inf
from pathlib import Path
from typing import NamedTuple

from ...backup.store import decisions, timeline_record
from ...backup.store.contents import PIECE
from ...backup.store.directory import SETTINGS, Directory
from ...backup.store.errors import Damaged
from ...backup.store.file_format import Extent, Name, Summary
from ...backup.store.file_reader import read_summary


class Mixture(NamedTuple):
    """The intact files of the two clusters, and the damaged files of either."""
    lost: list[Summary]
    new: list[Summary]
    damaged: list[Name]

    @property
    def lost_id(self) -> str:
        return self.lost[0].cluster_id[:4].hex()

    @property
    def new_id(self) -> str:
        return self.new[0].cluster_id[:4].hex()

    def is_new_point(self, tid: int) -> bool:
        """Return whether a backup of the new cluster, and not of the lost one, may have ended
        there.  The lost one may have lived on beside it."""
        if any(file.name.last == tid for file in self.lost):
            return False
        if any(name.last == tid for name in self.damaged_of_new()):
            return True
        return _first_tid(self.new) <= tid <= max(file.name.last for file in self.new)

    def damaged_of_new(self) -> list[Name]:
        """A damaged file belongs to the cluster whose files it adjoins."""
        ends = {tid for file in self.new for tid in (file.name.after, file.name.last)} - {0}
        return [name for name in self.damaged if name.after in ends or name.last in ends]


def find(directory: Directory) -> Mixture | None:
    """Return None unless exactly two clusters have files here, and one of them began later.  One
    that was restored from the other began with the same transaction: it may well be the site."""
    names = list(filter(None, map(Name.parse, directory.medium.names())))
    # Nearly always there is one cluster, with thousands of files.  Each cluster has a first one.
    first_files, damaged = _read(directory, [name for name in names if not name.after])
    last_file, _ = _read(directory, names[-1:])
    if len({file.cluster_id for file in first_files + last_file}) < 2 and not damaged:
        return None

    intact, damaged = _read(directory, names)
    clusters: dict[bytes, list[Summary]] = {}
    for file in intact:
        clusters.setdefault(file.cluster_id, []).append(file)
    if len(clusters) != 2:
        return None
    lost, new = sorted(clusters.values(), key=_first_tid)
    if _first_tid(lost) == _first_tid(new) or lost[0].cluster != new[0].cluster:
        return None
    return Mixture(lost, new, damaged)


def _read(directory: Directory, names: Iterable[Name]) -> tuple[list[Summary], list[Name]]:
    intact = []
    damaged = []
    for name in names:
        try:
            intact.append(read_summary(directory.medium, name, directory.key))
        except Damaged:
            damaged.append(name)
    return intact, damaged


def _first_tid(files: list[Summary]) -> float:
    return min([file.first for file in files if file.first], default=inf)


def move_new_files(directory: Directory, mixture: Mixture, target: Path) -> None:
    """Move the new cluster's backup into `target`, as the writer.  After an interruption, the
    files that are left still show whose the others are."""
    _link_contents(directory, mixture, target)
    _move(directory, [*_records_of_new(directory, mixture), *mixture.damaged_of_new()], target)
    names = sorted([file.name for file in mixture.new], key=lambda name: name.after, reverse=True)
    _move(directory, [name for name in names if name.after], target)
    _move(directory, [name for name in names if not name.after], target)


def _link_contents(directory: Directory, mixture: Mixture, target: Path) -> None:
    """The lost cluster may have had the same blobs, so they stay here too."""
    folders = set()
    for file in mixture.new:
        with suppress(Damaged):
            for blob in directory.blobs(file.name):
                name = directory.contents.path(directory.contents.name(blob.digest))
                if directory.medium.exists(name):
                    _link(directory, name, target / name)
                    folders.add(os.path.join(target.name, os.path.dirname(name)))
    directory.medium.publish(folders=[*folders, target.name, ''])


def _link(directory: Directory, name: str, link: Path) -> None:
    link.parent.mkdir(parents=True, exist_ok=True)
    try:
        os.link(Path(directory.path, name), link)
    except FileExistsError:
        pass
    except OSError:                     # the file system has no hard links
        _copy(directory, name, str(link.relative_to(directory.path)))


def _copy(directory: Directory, name: str, new_name: str) -> None:
    medium = directory.medium
    file = medium.create()
    try:
        with medium.open(name) as source:
            while piece := source.read(PIECE):
                file.write(piece)
        file.finish(new_name)
        medium.publish([file])
    finally:
        file.discard()


def _records_of_new(directory: Directory, mixture: Mixture) -> list[str]:
    """Return the small files that would say something wrong about the lost cluster.  An extent of
    the new one, for example, would make its backup seem cut short."""
    medium = directory.medium
    found = []
    for name in medium.names():
        if extent := Extent.parse(name):
            if mixture.is_new_point(extent.last):
                found.append(name)
        elif decisions.PATTERN.fullmatch(name):
            directory.decisions.refresh([name])
            if mixture.is_new_point(directory.decisions.latest.last):
                found.append(name)
    if any(directory.has_had_settings(file.name) for file in mixture.new
           if file.name.after == file.name.last):
        found.append(SETTINGS)

    timelines = directory.timelines.read()
    histories = {fact.history for fact in timelines.branch_points}
    histories |= {fact.history for fact in timelines.restores}
    if any(file.history in histories for file in mixture.new):
        found.append(timeline_record.NAME)
    return found


def _move(directory: Directory, names: Iterable[str | Name], target: Path) -> None:
    for name in map(str, names):
        Path(directory.path, name).rename(target / name)
    directory.medium.publish(folders=[target.name, ''])
