"""What `tools/bench --release` reports, and where each figure comes from.

TABLES are those of docs/speed.md, in the page's order.  GOALS are ratios that the run prints.
GUARDS are compared with the previous release.  The run measures whatever these three need.
"""
from collections.abc import Iterator
from typing import NamedTuple

from .judging import Scale

TIME = Scale(lower_is_better=True)
RATE = Scale(lower_is_better=False)
FEW_SAMPLES = Scale(lower_is_better=True, noise=1.5)        # tails, and medians of a few requests
FAILURES = Scale(lower_is_better=True, noise=1.5, floor=2)
SIZE = Scale(lower_is_better=True, noise=1.05)
SHORT_COMMAND = Scale(lower_is_better=True, floor=0.5)      # its end is polled
PAUSE = Scale(lower_is_better=True, noise=1.5, floor=0.05)


class Side(NamedTuple):
    """A system, of this checkout or of the previous release."""
    system: str
    is_previous: bool = False

    def __str__(self) -> str:
        return self.system + (' of the previous release' if self.is_previous else '')


class Row(NamedTuple):
    """An exemption refers to a row by its title.  The systems `without` have no figure."""
    title: str
    benchmark: str
    figure: str
    scale: Scale = TIME
    without: tuple[str, ...] = ()


class Column(NamedTuple):
    title: str
    system: str
    suffix: str = ''        # of the figure's name


class Table(NamedTuple):
    columns: list[Column]
    rows: list[Row]

    def needs(self) -> Iterator[tuple[str, Side]]:
        """Yield each benchmark with each side that it must measure."""
        for row in self.rows:
            for column in self.columns:
                if column.system not in row.without:
                    yield row.benchmark, Side(column.system)


class Goal(NamedTuple):
    """The row's figure of `ours`, divided by that of the best of `others`."""
    row: Row
    ours: Side
    others: tuple[Side, ...]

    def needs(self) -> Iterator[tuple[str, Side]]:
        for side in self.ours, *self.others:
            yield self.row.benchmark, side


class Guard(NamedTuple):
    row: Row
    system: str

    @property
    def sides(self) -> tuple[Side, Side]:
        return Side(self.system), Side(self.system, is_previous=True)


SERVER = Column('NEO, one server', 'server')
SERVERS = Column('NEO, three servers', 'servers')
STORAGES = [SERVER, SERVERS, Column('ZEO', 'zeo'), Column('RelStorage', 'postgresql')]

PLONE = Table(STORAGES, [
    Row('A page with empty caches, ms', 'plone-pages', 'cold, ms', FEW_SAMPLES),
    Row('The same page again, ms', 'plone-pages', 'warm, ms', FEW_SAMPLES),
    Row('An edit, ms', 'plone-edits', 'edit, ms')])

FAILED_EDITS = Row('Failed requests, of 100', 'editors', 'editors: failed', FAILURES)
EDITS = Row('Successful edits per second', 'editors', 'editors: successes/s', RATE)
OVERLOAD = Table(STORAGES, [
    FAILED_EDITS,
    EDITS,
    Row("An editor's request, median, s", 'editors', 'editors: median (s)'),
    Row("An editor's request, 95th percentile, s", 'editors', 'editors: p95 (s)', FEW_SAMPLES)])

COMMIT = Row('A transaction of one object, ms', 'commit', 'median, ms')
COUNTER = Row('4 processes increment one counter, commits/s', 'counter', 'commits/s', RATE)
CONSECUTIVE = Row('Reads of consecutive oids, objects/s', 'consecutive', 'objects/s', RATE)
RANDOM = Row('Reads in random order, objects/s', 'random', 'objects/s', RATE)
RANDOM8 = Row('The same by 8 processes, objects/s', 'random8', 'objects/s', RATE)
READS_AND_COMMITS = Table(STORAGES, [
    COMMIT,
    COUNTER,
    CONSECUTIVE,
    RANDOM,
    RANDOM8,
    Row('Uploads of 1 MiB blobs, MB/s', 'blobs', 'upload, MB/s', RATE),
    Row('Their downloads, MB/s', 'blobs', 'download, MB/s', RATE),
    Row('Over a network: a transaction of one object, ms', 'link-commit', 'median, ms',
        without=('servers',)),
    Row('Over a network: loads of a new page, ms', 'link-pages', 'never seen, ms',
        without=('servers',))])

FEATURES = Table([SERVER, Column('Without encryption', 'server-plain')], [COMMIT, CONSECUTIVE])

IMPORT = Row('Import', 'maintenance', 'import')
RESTORE = Row('Restore', 'maintenance', 'restore')
REBUILD = Row('Rebuild of a second copy', 'maintenance', 'rebuild')
MAINTENANCE = Table([Column('Time, s', 'daemons'), Column('Memory, MB', 'daemons', ': memory')], [
    IMPORT,
    Row('First backup', 'maintenance', 'backup'),
    RESTORE,
    REBUILD,
    Row('Check of both copies', 'maintenance', 'check'),
    Row('Pack', 'maintenance', 'pack'),
    Row('`neoctl inspect --dangling`', 'maintenance', 'dangling')])

RESTORES = Table(
    [SERVER, Column('`repozo`', 'repozo'), Column('`pg_dump`, `pg_restore`', 'postgresql')], [
        Row('A full backup, s', 'restores', 'backup'),
        Row('Its size, MB', 'restores', 'size', SIZE),
        Row('Restore on an empty volume, s', 'restores', 'lost volume'),
        Row('Going back a day: the site is stopped, s', 'restores', 'going back: stop',
            SHORT_COMMAND)])

IDLE_CPU = Row('CPU time, s a minute', 'idle', 'Idle: CPU, s a minute')
IDLE_MEMORY = Row('Memory, MB', 'idle', 'Idle: memory, MB', SIZE)
IDLE = Table([SERVER], [IDLE_CPU, IDLE_MEMORY])

FAILOVER = Table([SERVERS], [
    Row("Pause after the primary's server is killed, s", 'failover', 'primary, s', PAUSE),
    Row('Pause after another server is killed, s', 'failover', 'another server, s', PAUSE)])

TABLES = [PLONE, OVERLOAD, READS_AND_COMMITS, FEATURES, MAINTENANCE, RESTORES, IDLE, FAILOVER]


def against(row: Row, ours: str, *others: str) -> Goal:
    return Goal(row, Side(ours), tuple(map(Side, others)))


def against_previous(row: Row, ours: str, previous: str = '') -> Goal:
    return Goal(row, Side(ours), (Side(previous or ours, is_previous=True),))


def in_bulk(row: Row) -> Row:
    return row._replace(title=row.title + ', s', benchmark='bulk')


GOALS = [
    against(COMMIT, 'server', 'server-plain'),
    against(CONSECUTIVE, 'server', 'server-plain'),
    against(COMMIT, 'server', 'zeo'),
    against_previous(COMMIT, 'servers-plain'),
    against_previous(COMMIT, 'servers', 'servers-plain'),
    against(COUNTER, 'server', 'zeo'),
    against(COUNTER, 'server', 'zeo-asyncio'),
    against(RANDOM, 'server', 'postgresql'),
    against(RANDOM8, 'server', 'postgresql'),
    *[against_previous(in_bulk(row), 'daemons-plain') for row in (IMPORT, RESTORE, REBUILD)],
    *[against(row, system, 'zeo', 'postgresql')
      for row in (EDITS, FAILED_EDITS) for system in ('server', 'servers')],
    against_previous(IDLE_CPU, 'server'),
    against_previous(IDLE_MEMORY, 'server')]


def guards(system: str, *rows: Row) -> list[Guard]:
    return [Guard(row, system) for row in rows]


def move(title: str, name: str) -> Row:
    return Row(title, 'move-' + name, 'time')


# Unencrypted, since the secret of NEO 2.9 does not encrypt.
GUARDS = [
    *guards('server-plain', *PLONE.rows, *READS_AND_COMMITS.rows, *RESTORES.rows,
            Row('Upload of 30 MB into Plone, ms', 'plone-files', 'upload, ms'),
            Row('Its first download by another client, ms', 'plone-files', 'download, ms'),
            Row('8 processes commit 10 objects each, commits/s', 'concurrent', 'commits/s', RATE),
            Row('Commits of 100 objects, objects/s', 'commit100', 'objects/s', RATE),
            Row('Loads of a new page, ms', 'pages', 'never seen, ms'),
            Row('Loads of a page that was seen before, ms', 'pages', 'seen before, ms'),
            Row('A read during uploads of blobs, 99th percentile, ms', 'beside-blobs', 'p99, ms',
                FEW_SAMPLES),
            Row('Going back a day, s', 'restores', 'going back'),
            Row('Undoing that: the site is stopped, s', 'restores', 'undoing: stop',
                SHORT_COMMAND)),
    *guards('servers-plain', COMMIT, COUNTER, *OVERLOAD.rows, *FAILOVER.rows),
    *guards('server', *IDLE.rows),
    *guards('mariadb-plain', *FEATURES.rows),
    *guards('storages3-plain',
            Row('Busiest storage, commits per CPU second', 'capacity', 'commits per CPU second',
                RATE)),
    *guards('daemons-plain', *MAINTENANCE.rows,
            *[Row(row.title + ', memory', row.benchmark, row.figure + ': memory')
              for row in MAINTENANCE.rows],
            Row('`neoctl inspect --path`', 'maintenance', 'path'),
            Row('Primary, commits per CPU second', 'primary', 'commits per CPU second', RATE),
            move('From a FileStorage with blobs', 'file-path-blobs'),
            move('From ZEO', 'zeo'),
            move('From RelStorage on PostgreSQL, with blobs', 'postgresql-blobs'),
            move('From RelStorage on MariaDB', 'mariadb'),
            move('From another cluster', 'cluster'),
            move('Into a FileStorage, with blobs', 'into-file-path'))]
