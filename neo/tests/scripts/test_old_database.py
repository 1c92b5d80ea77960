"""Monitoring notices commits to the Data.fs that `neoctl replace-zeo` has copied."""
import os
import random
import subprocess
import time
from contextlib import closing
from pathlib import Path

import ZODB
from ZODB.utils import u64

from ...admin.node import Admin
from ...cluster.monitoring.problems import CERTIFICATE, joined
from ...cluster.nodes.events import TimerFired
from ...scripts.daemon.old_database_watch import INTERVAL, TIMER, OldDatabaseWatch
from ...setup import old_database
from ...setup.zeo_record import Record
from ..daemons import wait_for
from ..pages import DOCS
from ..rehearsal.manual import Manual


def commit(path: Path, size: int = 10) -> int:
    with closing(ZODB.DB(str(path))) as db:
        with db.transaction() as connection:
            connection.root.text = os.urandom(size)
        return int(u64(db.lastTransaction()))


def moved(path: Path) -> old_database.OldDatabase:
    commit(path, 10000)
    last_tid = commit(path)
    found = path.stat()
    record = Record(copied=['-s', str(path), '--blob-dir', 'blobs', found.st_size,
                            found.st_mtime_ns, 'cluster id', '0x%016x' % last_tid])
    record.start_watch(path.parent)
    database = old_database.read(path.parent)
    assert database
    return database


def test_only_commits_count(tmp_path: Path) -> None:
    path = tmp_path / 'Data.fs'
    database = moved(path)
    with closing(ZODB.DB(str(path))) as db:
        assert not database.has_new_commits()
        db.pack(time.time() + 1)
    assert path.stat().st_size < database.size
    assert not database.has_new_commits()
    commit(path)
    assert path.stat().st_size < database.size
    assert database.has_new_commits()
    path.unlink()
    assert not database.has_new_commits()
    commit(path)                        # ZEO has created a new site
    assert database.has_new_commits()
    Path(database.path + old_database.RETURNED).touch()
    assert not database.has_new_commits()


def test_the_size_decides_if_the_tid_is_unknown(tmp_path: Path) -> None:
    path = tmp_path / 'Data.fs'
    database = moved(path)
    os.truncate(path, database.size + 30)
    assert database.has_new_commits()
    for size in database.size - 1, 4, 0:
        os.truncate(path, size)
        assert not database.has_new_commits()


def test_the_guide_ends_the_warning_without_losing_the_file(tmp_path: Path) -> None:
    path = tmp_path / 'Data.fs'
    path.write_bytes(b'edits')
    old = old_database.OldDatabase(str(path), 4, 1)
    assert old.has_new_commits()
    manual = Manual(lambda name: (DOCS.parent / name).read_text())
    script = manual.scripts('way-back', 'Zope is back on ZEO')[-1]
    for _ in range(2):
        subprocess.run(script.replace('/srv/plone/var/filestorage/', ''), shell=True, check=True,
                       cwd=tmp_path)
    assert (tmp_path / 'Data.fs.~1~').read_bytes() == b'edits'
    assert path.exists() and not old.has_new_commits()


def test_the_warning_begins_and_ends(tmp_path: Path) -> None:
    path = tmp_path / 'Data.fs'
    admin = Admin(random.Random(1), 'test', [('127.0.0.1', 10000)], ('127.0.0.1', 9999))
    certificate = CERTIFICATE.problem(text='the certificate expires soon')
    admin.problems = (certificate,)
    log: list[str] = []
    OldDatabaseWatch(admin, tmp_path, lambda level, text: log.append(text))

    def tick() -> str:
        admin.ready()
        admin.step(admin.now + INTERVAL, TimerFired(TIMER))
        return joined(admin.problems)
    (tmp_path / old_database.NAME).write_text('{}')
    wait_for(lambda: tick() and log, 'a message about the damaged file')
    moved(path)
    commit(path)
    wait_for(lambda: "ZEO's old file has new commits: %s" % path in tick(), 'the warning')
    path.unlink()
    wait_for(lambda: tick() == certificate.text, 'its end')
