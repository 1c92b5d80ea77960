"""The output and the exit status of `neomigrate` and `neobackup --restore`, which scripts rely on.

Each test is compared with its file in output/.  After an intended change, regenerate the files with
`pytest neo/tests/migrate/test_output.py --rewrite`, and review the difference.
"""
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import ZODB
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.FileStorage import FileStorage
from ZODB.interfaces import IStorage

from ..commands import run_command
from ..daemons import Cluster
from .transcripts import Transcript

EXPECTED = Path(__file__).with_name('output')
IMPORT = 'neomigrate -s Data.fs -b blobs -d MASTERS -c test'
EXPORT = 'neomigrate -s MASTERS -c test'
RESTORE = 'neobackup --restore backup'


def commit_revisions(storage: IStorage) -> None:
    """Commit two revisions of a page and of its blob, and close the storage."""
    with closing(ZODB.DB(storage)) as db:
        for text in 'first', 'second':
            with db.transaction() as connection:
                page = connection.root().setdefault('page', PersistentMapping(file=Blob()))
                page['text'] = text
                with page['file'].open('w') as file:
                    file.write(text.encode())


def edit_file(directory: Path) -> None:
    commit_revisions(FileStorage(str(directory / 'Data.fs'), blob_dir=str(directory / 'blobs')))


def make_backup(directory: Path) -> None:
    with Cluster(name='origin') as origin:
        commit_revisions(origin.client())
        done = run_command('neobackup', directory / 'backup', '-m', origin.masters, '-c', 'origin')
        assert done.returncode == 0, done.stderr


@pytest.fixture
def shell(tmp_path: Path) -> Iterator[Transcript]:
    with Cluster() as cluster:
        yield Transcript(tmp_path, cluster)


def compare(shell: Transcript, request: pytest.FixtureRequest) -> None:
    path = EXPECTED / (request.node.name.removeprefix('test_') + '.txt')
    text = '\n'.join(shell.lines)
    if request.config.getoption('rewrite'):
        path.write_text(text)
    assert text == path.read_text()


def test_import(shell: Transcript, request: pytest.FixtureRequest) -> None:
    edit_file(shell.directory)
    shell.run('neomigrate -s Data.fs -d MASTERS -c test')
    for options in '', '', ' --quick', ' --verify':
        shell.run(IMPORT + options)
    for options in '', ' --quick', ' --no-check':
        shell.note('The source gets two more transactions.')
        edit_file(shell.directory)
        shell.run(IMPORT + options)
    shell.run(IMPORT + ' --no-history')
    shell.run(IMPORT + ' --refresh -y')
    shell.note('An application commits to the cluster.')
    commit_revisions(shell.cluster.client())
    shell.run(IMPORT)
    shell.run(IMPORT + ' --quick')
    compare(shell, request)


def test_import_without_history(shell: Transcript, request: pytest.FixtureRequest) -> None:
    edit_file(shell.directory)
    for options in ' --no-history', ' --no-history --verify', '', ' --no-history --no-blobs':
        shell.run(IMPORT + options)
    shell.note('The source gets two more transactions.')
    edit_file(shell.directory)
    shell.run(IMPORT + ' --no-history --no-check')
    compare(shell, request)


def test_import_without_blobs(shell: Transcript, request: pytest.FixtureRequest) -> None:
    edit_file(shell.directory)
    shell.run('neomigrate -s Data.fs -d MASTERS -c test --no-history --no-blobs')
    shell.run(IMPORT + ' --no-history')
    shell.run(EXPORT + ' -d Copy.fs -b copy')
    compare(shell, request)


def test_lost_blobs(shell: Transcript, request: pytest.FixtureRequest) -> None:
    edit_file(shell.directory)
    max(shell.directory.rglob('*.blob')).unlink()
    shell.run(IMPORT)
    shell.run(IMPORT + ' --lost-blobs')
    shell.run(EXPORT + ' -d Copy.fs -b copy')
    shell.run(EXPORT + ' -d Other.fs -b other --lost-blobs')
    compare(shell, request)


def test_export(shell: Transcript, request: pytest.FixtureRequest) -> None:
    shell.run(EXPORT + ' -d Empty.fs')
    shell.note('An application commits to the cluster.')
    commit_revisions(shell.cluster.client())
    shell.run(EXPORT + ' -d Copy.fs')
    shell.run(EXPORT + ' -d Copy.fs -b copy')
    shell.run(EXPORT + ' -d Copy.fs -b copy --verify')
    shell.run(EXPORT + ' -d Other.fs -b copy')
    shell.run(EXPORT + ' -d State.fs -b state --no-history')
    shell.run(EXPORT + ' -d Small.fs --no-history --no-blobs')
    compare(shell, request)


def test_refresh(shell: Transcript, request: pytest.FixtureRequest) -> None:
    edit_file(shell.directory)
    make_backup(shell.directory)
    for options in ' -n', ' -y', ' -n', ' -y --no-history':
        shell.run(IMPORT + ' --refresh' + options)
    for options in ' -n', ' -y', ' -y --no-history --no-blobs':
        shell.run(RESTORE + ' -m MASTERS -c test --refresh' + options)
    compare(shell, request)


def test_restore(shell: Transcript, request: pytest.FixtureRequest) -> None:
    make_backup(shell.directory)
    for options in '', '', ' --no-history':
        shell.run(RESTORE + ' -m MASTERS -c test' + options)
    shell.note('An application commits to the cluster.')
    commit_revisions(shell.cluster.client())
    shell.run(RESTORE + ' -m MASTERS -c test')
    shell.run(RESTORE + ' --to-filestorage Copy.fs')
    shell.run(RESTORE + ' --to-filestorage Copy.fs -b copy')
    shell.run(RESTORE + ' --to-filestorage State.fs -b state --no-history')
    shell.run(RESTORE + ' --to-filestorage State.fs -b state')
    shell.run(RESTORE + ' --to-filestorage Small.fs --no-history --no-blobs')
    shell.run('neobackup --restore nowhere --to-filestorage Other.fs')
    compare(shell, request)


def test_wrong_arguments(shell: Transcript, request: pytest.FixtureRequest) -> None:
    shell.run('neomigrate -s Data.fs -d Copy.fs -c test')
    shell.run(EXPORT + ' -d MASTERS')
    shell.run(EXPORT + ' -d Copy.fs --follow')
    shell.run(EXPORT + ' -d Copy.fs --refresh')
    shell.run(EXPORT + ' -d zconfig:storage.conf --no-history')
    for options in ('', ' --follow --verify', ' --no-blobs', ' --no-history --follow', ' -n',
                    ' --refresh --quick'):
        shell.run(IMPORT + options)
    shell.run(RESTORE + ' --to-filestorage Copy.fs --refresh')
    shell.run(RESTORE + ' --to-filestorage Copy.fs --no-blobs')
    compare(shell, request)
