"""The tables of docs/speed.md, in the page's order: where each figure comes from.

An exemption refers to a row by its title, so no two rows have the same.
"""
from collections.abc import Iterator
from typing import NamedTuple

from .judging import Scale
from .trials import BENCHMARKS

TIME = Scale(lower_is_better=True)
RATE = Scale(lower_is_better=False)
FEW_SAMPLES = Scale(lower_is_better=True, noise=1.5)        # tails, and medians of a few requests
FAILURES = Scale(lower_is_better=True, noise=1.5, floor=2)
FAILURES_OF_TWO = FAILURES._replace(floor=1)
SIZE = Scale(lower_is_better=True, noise=1.05)
SHORT_COMMAND = Scale(lower_is_better=True, floor=0.5)      # its end is polled
PAUSE_IN_MS = Scale(lower_is_better=True, noise=1.5, floor=50)
PAUSE = Scale(lower_is_better=True, noise=1.5, floor=0.05)


class Row(NamedTuple):
    title: str
    benchmark: str
    figure: str
    scale: Scale = TIME


class Column(NamedTuple):
    title: str
    setup: str = ''         # default: the only one of the row's benchmark
    suffix: str = ''        # of the figure's name


class Cell(NamedTuple):
    row: Row
    column: Column

    @property
    def setup(self) -> str:
        return self.column.setup or BENCHMARKS[self.row.benchmark].setups[0]

    @property
    def figure(self) -> str:
        return self.row.figure + self.column.suffix

    @property
    def is_measured(self) -> bool:
        return self.setup in BENCHMARKS[self.row.benchmark].setups


class Table(NamedTuple):
    columns: list[Column]
    rows: list[Row]

    def cells(self) -> Iterator[Cell]:
        for row in self.rows:
            for column in self.columns:
                yield Cell(row, column)


SERVER = Column('`neoserver`', 'server')
ONE = Column('NEO, one storage', 'one')
THREE = Column('NEO, three with a replica', 'three')
OTHERS = [Column('ZEO', 'zeo'), Column('RelStorage', 'postgresql')]
COSTS = [Column('Time, s'), Column('CPU time, s', suffix=': CPU'),
         Column('Memory, MB', suffix=': memory')]


def move(title: str, name: str) -> Row:
    return Row(title, 'move-' + name, 'time')


def copying_jobs(benchmark: str, database: str) -> list[Row]:
    titles = {'import': 'Import', 'backup': 'First backup', 'restore': 'Restore',
              'rebuild': 'Rebuild of a second copy', 'check': 'Check of both copies',
              'pack': 'Pack'}
    return [Row('%s, %s' % (title, database), benchmark, job) for job, title in titles.items()]


PLONE = Table([SERVER, ONE, THREE, *OTHERS, Column('FileStorage in Zope', 'file')], [
    Row('A page with empty caches, ms', 'plone-pages', 'Plone, cold page'),
    Row('The same page again, ms', 'plone-pages', 'Plone, warm page'),
    Row('An edit, ms', 'plone-edits', 'Plone, edit'),
    Row('Upload of 30 MB, ms', 'plone-files', 'Plone, upload of 30 MB'),
    Row('Its first download by another client, ms', 'plone-files',
        'Plone, cold download of 30 MB')])

NORMAL_LOAD = Table([THREE, *OTHERS], [
    Row('Failed requests, of 40', 'editors', 'normal: editors: failed', FAILURES),
    Row('A request, median, s', 'editors', 'normal: editors: median (s)', FEW_SAMPLES),
    Row('A request, 95th percentile, s', 'editors', 'normal: editors: p95 (s)', FEW_SAMPLES)])

OVERLOAD = Table([THREE, *OTHERS], [
    Row('Failed requests, of 100', 'editors', 'edits: editors: failed', FAILURES),
    Row('Successful edits per second', 'editors', 'edits: editors: successes/s', RATE),
    Row("An editor's request, median, s", 'editors', 'edits: editors: median (s)'),
    Row("An editor's request, 95th percentile, s", 'editors', 'edits: editors: p95 (s)',
        FEW_SAMPLES),
    Row("A visitor's page meanwhile, median, s", 'beside-editors', 'visitors: pages: median (s)',
        FEW_SAMPLES),
    Row("A visitor's page meanwhile, 95th percentile, s", 'beside-editors',
        'visitors: pages: p95 (s)', FEW_SAMPLES),
    Row('The same with a Zope only for visitors, s', 'beside-editors',
        'reading-zope: pages: p95 (s)', FEW_SAMPLES),
    Row('Failed renames of a folder of 30 items, of 2', 'beside-editors',
        'renames: renames: failed', FAILURES_OF_TWO),
    Row('Failed batches of an import, of 2', 'beside-editors', 'import: batches: failed',
        FAILURES_OF_TWO),
    Row('Eight uploads into one folder, the slowest, s', 'beside-editors',
        'uploads: uploads: longest (s)', FEW_SAMPLES)])

COMMIT = 'commit of one object of 1 KiB, median'
COUNTER = '4 processes increment one counter'
CONSECUTIVE = 'cold reads of consecutive oids'
NEW_PAGE = 'loads of a cold page, never seen'

READS_AND_COMMITS = Table([SERVER, ONE, THREE, *OTHERS], [
    Row('Commit of one object, ms', 'commit', COMMIT),
    Row('Commits of 100 objects, objects/s', 'commit100', 'commits of 100 objects of 1 KiB', RATE),
    Row('8 processes commit 10 objects each, commits/s', 'concurrent',
        '8 processes commit 10 objects each', RATE),
    Row('4 processes increment one counter, commits/s', 'counter', COUNTER, RATE),
    Row('Loads of a page that another client has loaded, ms', 'pages',
        'loads of a cold page, seen before'),
    Row('Loads of a new page, ms', 'pages', NEW_PAGE),
    Row('Reads of consecutive oids, objects/s', 'consecutive', CONSECUTIVE, RATE),
    Row('Reads in random order, objects/s', 'random', 'cold reads in random order', RATE),
    Row('Uploads of 1 MiB blobs, MB/s', 'blobs-1m', 'upload of 1 MiB', RATE),
    Row('Their downloads, MB/s', 'blobs-1m', 'cold download of 1 MiB', RATE),
    Row('A read during uploads of 8 MiB blobs, 99th percentile, ms', 'beside-blobs',
        'p99 of reads beside blob uploads', FEW_SAMPLES),
    Row('Over a network: commit of one object, ms', 'link-commit', COMMIT),
    Row('Over a network: the counter, commits/s', 'link-counter', COUNTER, RATE),
    Row('Over a network: loads of a new page, ms', 'link-pages', NEW_PAGE)])

FEATURES = Table(
    [Column('SQLite', 'one'), Column('SQLite with TLS', 'tls'), Column('MariaDB', 'mariadb')], [
        Row('A commit on one storage, ms', 'commit', COMMIT),
        Row('Consecutive reads from one storage, objects/s', 'consecutive', CONSECUTIVE, RATE)])

CAPACITY = Table(
    [Column('1 storage', 'one'), Column('3 storages', 'three'), Column('12 storages', 'twelve')], [
        Row('Busiest storage: commits of 10 new objects', 'capacity',
            'busiest storage, commits of 10 new objects', RATE),
        Row('Busiest storage: edits of 40 scattered objects', 'scattered',
            'busiest storage, edits of 40 objects', RATE),
        Row('Primary: commits of 16 writers, with 100 listening clients', 'primary',
            'primary with 16 writers and 100 listeners', RATE)])

MAINTENANCE = Table(COSTS, [*copying_jobs('maintenance', '100 MB in SQLite'),
                            *copying_jobs('maintenance-mariadb', '50 MB in MariaDB')])

INVESTIGATIONS = Table([Column('NEO', 'one'), Column('FileStorage', 'file')], [
    Row('`neoctl log`, s', 'maintenance', 'log', SHORT_COMMAND),
    Row('`neoctl inspect 0xf0d`, s', 'maintenance', 'inspect', SHORT_COMMAND),
    Row('`--path`, never packed, s', 'maintenance', 'path'),
    Row('`--dangling` or `fsrefs`, never packed, s', 'maintenance', 'dangling'),
    Row('A pack, s', 'maintenance', 'pack'),
    Row('`--path` after the pack, s', 'maintenance', 'path after the pack'),
    Row('`--dangling` or `fsrefs` after the pack, s', 'maintenance', 'dangling after the pack')])

MIGRATIONS = Table([Column('Time, s')], [
    move('From a FileStorage', 'file-path'),
    move('From a FileStorage with blobs', 'file-path-blobs'),
    move('From a FileStorage, with `--no-history`', 'file-path-latest'),
    move('From ZEO, only 3,000 objects', 'zeo'),
    move('From RelStorage on PostgreSQL', 'postgresql'),
    move('From RelStorage on PostgreSQL, history-free', 'postgresql-free'),
    move('From RelStorage on PostgreSQL, with blobs', 'postgresql-blobs'),
    move('From RelStorage on MariaDB', 'mariadb'),
    move('From RelStorage on SQLite', 'sqlite'),
    move('From zodb-pgjsonb', 'pgjsonb'),
    move('From another cluster', 'cluster'),
    move('Into a FileStorage, with blobs', 'into-file-path'),
    move('Into RelStorage on PostgreSQL, with blobs', 'into-postgresql')])

BACKUPS = Table(
    [Column('`neobackup`', 'one'), Column('`repozo -z`', 'repozo-z'), Column('`repozo`', 'repozo')],
    [Row('Full backup, MB/s', 'plone-backup', 'backup of Plone data', RATE),
     Row('Its size, relative to the site', 'plone-backup', 'size of that backup per byte', SIZE),
     Row('Its restore, MB/s', 'plone-backup', 'restore of Plone data', RATE)])

OTHER_BACKUPS = Table([Column('Time, s')], [
    Row('An increment of 500 commits', 'other-backups', 'increment'),
    Row('`--check` of the directory', 'other-backups', 'check'),
    Row('Restore into a FileStorage', 'other-backups', 'restore into a file'),
    Row('Restore with `--no-history`', 'other-backups', 'restore without history'),
    Row('Full backup into a bucket', 'other-backups', 'backup into a bucket'),
    Row('Restore from that bucket', 'other-backups', 'restore from a bucket')])

RESTORES = Table([SERVER, Column('`pg_dump`, `pg_restore`', 'postgresql')], [
    Row('A full backup, s', 'restores', 'backup'),
    Row('Its size, MB', 'restores', 'size', SIZE),
    Row('Restore on an empty volume, s', 'restores', 'lost volume'),
    Row('Going back a day, s', 'restores', 'going back'),
    Row('The site is stopped for that, s', 'restores', 'going back: stop', SHORT_COMMAND),
    Row('And for undoing it, s', 'restores', 'undoing: stop', SHORT_COMMAND)])

FAILOVER = Table([Column('NEO')], [
    Row('Pause after a storage is killed, ms', 'redundancy', 'storage killed (ms)', PAUSE_IN_MS),
    Row('Pause after the primary is killed, ms', 'redundancy', 'primary killed (ms)', PAUSE_IN_MS),
    Row('Pause after both are killed, ms', 'redundancy', 'both killed (ms)', PAUSE_IN_MS),
    Row('Four writers without a standby, commits/s', 'follower', 'commits/s alone', RATE),
    Row('With a standby on the same machine, commits/s', 'follower', 'commits/s while followed',
        RATE),
    Row("The standby's lag, median, s", 'follower', 'lag, median (s)', PAUSE),
    Row("The standby's lag, at most, s", 'follower', 'lag, most (s)', PAUSE),
    Row('Pause in a switchover, median, s', 'switchover', 'pause, median (s)', PAUSE),
    Row('Pause in a switchover, at most, s', 'switchover', 'pause, most (s)', PAUSE)])

TABLES = [PLONE, NORMAL_LOAD, OVERLOAD, READS_AND_COMMITS, FEATURES, CAPACITY, MAINTENANCE,
          INVESTIGATIONS, MIGRATIONS, BACKUPS, OTHER_BACKUPS, RESTORES, FAILOVER]
