"""The trial instance of docs/staging.md."""
import re
from contextlib import closing
from datetime import UTC, datetime

import pytest
import ZODB.config
from persistent.mapping import PersistentMapping
from ZODB.blob import Blob
from ZODB.POSException import ReadConflictError

from ...client.Storage import Storage
from ...local.cluster import LocalCluster
from ...scripts import neoctl
from ..daemons import after_last_commit
from ..forkserver import Fork
from ..pages import files
from ..process.test_tls import files as credentials


def write(db, text):
    with db.transaction() as connection:
        connection.root.page['text'] = text
        with connection.root.file.open('w') as file:
            file.write(text)


def read(db):
    with db.transaction() as connection, connection.root.file.open() as file:
        return {connection.root.page['text'], file.read()}


@pytest.mark.long
def test_a_trial_instance(tmp_path):
    def trial():
        return closing(ZODB.DB(ZODB.config.storageFromString(section)))

    pytest.importorskip('zc.beforestorage')
    for typed in 'init', 'node node', 'client zope', 'client trial --read-only':
        assert neoctl.main(['cert', *typed.split(), '--dir', str(tmp_path)]) == 0
    with (LocalCluster(tmp_path / 'neo', tls=credentials(tmp_path, 'node'), spawn=Fork) as cluster,
          closing(ZODB.DB(Storage(cluster.masters, 'test', **credentials(tmp_path, 'zope'))))
          as production):
        section = files('staging.md')['trial instance in zope.conf']
        section = re.sub('db1.*', cluster.masters, section).replace('main', 'test')
        section = section.replace('/srv/trial', str(tmp_path))
        with production.transaction() as connection:
            connection.root().update(page=PersistentMapping(), file=Blob())
        write(production, b'old')
        moment = datetime.fromtimestamp(after_last_commit(production), UTC)
        with trial() as db:
            opened = datetime.now(UTC).timestamp()
            while after_last_commit(production) < opened:   # the master's clock may be behind
                write(production, b'old')
            write(production, b'new')
            assert read(db) == {b'old'}
            write(db, b'tried')
            assert read(db) == {b'tried'}

        fixed = section.replace('now', moment.strftime('%Y-%m-%dT%H:%M:%S.%f'))
        section = fixed.replace('</before>', '</before>\n<filestorage changes>\npath %s/Changes.fs'
                                '\nblob-dir %s/blobs\n</filestorage>' % (tmp_path, tmp_path))
        with trial() as db:
            write(db, b'kept')
        with trial() as db:
            assert read(db) == {b'kept'}
        assert read(production) == {b'new'}

        section = fixed
        with trial() as db:
            assert read(db) == {b'old'}
        production.pack()
        with trial() as db, pytest.raises(ReadConflictError):
            read(db)
