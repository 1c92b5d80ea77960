"""docs/backups.md: its commands make backups, check them, and restore them."""
import os
import re
import subprocess
import sys
from pathlib import Path
from textwrap import dedent

import ZODB

from neo.cluster.ids import moment

from ..daemons import Cluster
from ..pages import DOCS, text


def test_the_commands(tmp_path: Path) -> None:
    page = text('backups.md')
    first, encrypted, listing, drill, restore, to_file, one_object = [
        dedent(block) for block in re.findall(r'^ *```sh\n(.*?)^ *```', page, re.S | re.M)]
    nightly, weekly = re.findall(r'^ *0 \d [*\d ]+ neo  (.*)', page, re.M)

    def run(command: str) -> str:
        for written, here in (('/backup/', '%s/' % tmp_path), ('=/backup', '=%s' % tmp_path),
                              ('/etc/neo', str(tmp_path)), ('127.0.0.1:10000', cluster.masters),
                              ('2026-12-19 22:00 +01:00', then), ('0x1a2b', '0x0')):
            command = command.replace(written, here)
        done = subprocess.run(
            ['sh', '-ec', command], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            env={**os.environ, 'NEO_ADMIN': str(cluster.admin_port),
                 'PATH': '%s:%s/bin:%s' % (DOCS.parent, sys.prefix, os.environ['PATH'])})
        assert done.returncode == 0, done.stdout
        return done.stdout

    def count(value: int | None = None) -> int:
        with db.transaction() as connection:
            if value is not None:
                connection.root()['count'] = value
            return int(connection.root()['count'])

    with Cluster(admin=True) as cluster:
        db = ZODB.DB(cluster.client(server_sync=True))
        count(1)
        then = moment(int.from_bytes(db.lastTransaction(), 'big') + 200)
        assert '/test has cluster test up to' in run(first)
        count(2)
        assert '1 transaction added' in run(nightly)
        assert '3 transactions added' in run(encrypted)
        assert 'branch 1: full copy, 2 files' in run(listing)
        assert 'nothing is damaged' in run(weekly)
        assert 'cluster test is restored and compared: 3' in run(drill)
        assert 'Data.fs is restored and compared: 3' in run(to_file)
        assert '1 object restored' in run(one_object) and count() == 1
        count(3)
        db.close()
        run('neoctl truncate 0x0')
        assert 'cluster test is restored and compared: 2' in run(restore)
        db = ZODB.DB(cluster.client())
        assert count() == 1
