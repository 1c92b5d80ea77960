"""The commands of docs/backups.md and docs/advanced-backups.md make, check and restore backups."""
import fcntl
import os
import re
import shutil
import subprocess
import sys
from datetime import datetime
from pathlib import Path
from textwrap import dedent

import pytest
import ZODB

from neo.cluster.ids import moment
from neo.scripts import neoctl

from ..daemons import Cluster
from ..needs import need_program, need_root
from ..pages import DOCS, text
from ..rehearsal.manual import for_installation
from .test_tls import files


@pytest.mark.release
def test_the_commands(tmp_path: Path) -> None:
    tls = files(tmp_path, 'node')
    for typed in 'init', 'node node':
        assert neoctl.main(['cert', *typed.split(), '--dir', str(tmp_path)]) == 0
    page = text('backups.md') + text('advanced-backups.md')
    blocks = re.findall(r'^ *```sh\n(.*?)^ *```', page, re.S | re.M)
    listing, comparison, drill, to_file, one_object, restore, first, preview, encrypted = [
        for_installation(dedent(block)) for block in blocks
        if 'neobackup ' in block and '#!' not in block]
    nightly, weekly = re.findall(r'^ *0 \d [*\d ]+ neo  (.*)', page, re.M)

    def run(command: str) -> str:
        command = command.replace(' -c main', ' -f /etc/neo/neo.conf')      # it is no server
        for written, here in (('/srv/backup/tmp', str(tmp_path)), ('/etc/neo', str(tmp_path)),
                              ('/srv/backup/', '%s/new/parents/' % tmp_path),
                              ('2026-12-19 22:00 +01:00', then), ('0x1a2b', '0x0'),
                              ('-o neo ', '')):
            command = command.replace(written, here)
        done = subprocess.run(
            ['sh', '-ec', command], text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            env={**os.environ,
                 'PATH': '%s:%s/bin:%s' % (DOCS.parent, sys.prefix, os.environ['PATH'])})
        assert done.returncode == 0, done.stdout
        return done.stdout

    def count(value: int | None = None) -> int:
        with db.transaction() as connection:
            if value is not None:
                connection.root()['count'] = value
            return int(connection.root()['count'])

    with Cluster(name='main', admin=True, tls=tls) as cluster:
        cluster.options = tls
        (tmp_path / 'neo.conf').write_text('\n'.join([
            '[DEFAULT]', 'cluster = main', 'masters = %s' % cluster.masters,
            *['%s = %s' % it for it in tls.items()], '[admin]', 'bind = %s' % cluster.admin_port]))
        db = ZODB.DB(cluster.client())
        count(1)
        then = moment(int.from_bytes(db.lastTransaction(), 'big') + 200)
        assert '/main has cluster main up to' in run(first)
        count(2)
        assert '1 transaction added' in run(nightly)
        assert '3 transactions added' in run(encrypted)
        assert 'branch 1: full backup, 2 files' in run(listing)
        assert 'nothing is damaged' in run(weekly)
        assert 'branch 1 equals cluster main' in run(comparison)
        assert 'until the cluster has been packed' in run(preview)
        assert 'cluster test is restored and compared: the state at' in run(drill)
        assert 'Data.fs is restored and compared: 2' in run(to_file)
        assert 'has all 3 transactions' in run(
            'neomigrate -f /etc/neo/neo.conf -d /srv/backup/Copy.fs')
        assert '1 object restored' in run(one_object) and count() == 1
        count(3)
        db.close()
        run('neoctl -f /etc/neo/neo.conf truncate 0x0')
        assert 'cluster main is restored and compared: 2' in run(restore)
        db = ZODB.DB(cluster.client())
        assert count() == 1


STACK = 'STACK'                 # as the manual writes the name of a site


def local(script: str) -> str:
    """Make the current directory stand in for both machines."""
    script = script.replace('ssh -n vault', 'sh -c').replace('neo:', 'nobody')
    script = re.sub('/srv/backup/|/root/|vault:', './', script)
    leaves = re.search(r':|ssh|vault|\.\.|[ "\']/(?!dev/null)', script)
    assert not leaves, 'it would leave the directory of the test'
    return script


class OffSite:
    """The manual's script.  All its paths lead into `directory`."""

    def __init__(self, directory: Path) -> None:
        need_program('rsync')
        need_program('flock')
        self.script = directory / 'script'
        self.backup = directory / STACK
        self._copy = directory / 'neo-copy' / STACK
        self.removed = directory / 'neo-copy' / '_removed'
        script, = re.findall(r'^#!/bin/sh\n(.*?)^```', text('backups.md'), re.S | re.M)
        self.script.write_text(local(script))
        self.backup.mkdir()
        for file in 'mirrored', 'first.neobackup', 'second.neobackup':
            (self.backup / file).touch()

    def run(self) -> int:
        return subprocess.call(['sh', self.script], cwd=self.script.parent)

    def copied(self) -> list[str]:
        return sorted(path.name for path in self._copy.glob('*.neobackup'))

    def get_back(self) -> None:
        """Follow the manual's steps, for the only run that has removed files."""
        def run(pattern: str, time: str = '') -> str:
            command, = re.findall(pattern, text('backups.md'))
            return subprocess.check_output(['sh', '-c', local(command).replace('TIME', time)],
                                           cwd=self.script.parent, text=True)
        time, = re.findall('_removed/(.*)', run('`(ssh .*du .*)`'))
        run('`(rsync .*/TIME/%s/.*)`' % self.backup.name, time)


@pytest.mark.parametrize('deleted', ['mirrored', 'second.neobackup'])
def test_an_off_site_script_keeps_the_copy_of_a_vanished_backup(tmp_path: Path,
                                                                deleted: str) -> None:
    """Without the mark, the directory looks as if it was emptied, and a new backup has begun."""
    site = OffSite(tmp_path)
    assert site.run() == 0
    (site.backup / 'first.neobackup').unlink()      # as if it had expired
    assert site.run() == 0
    (site.backup / deleted).unlink()
    assert site.run() != 0
    assert site.copied() == ['second.neobackup']


def test_the_off_site_copy_of_a_linked_directory_has_its_files(tmp_path: Path) -> None:
    site = OffSite(tmp_path)
    site.backup.symlink_to(site.backup.rename(tmp_path / 'disk').name)
    assert site.run() == 0
    shutil.rmtree(tmp_path / 'disk')
    assert site.copied() == ['first.neobackup', 'second.neobackup']


def test_an_off_site_copy_keeps_the_blobs_of_an_unmounted_disk(tmp_path: Path) -> None:
    site = OffSite(tmp_path)
    linked = tmp_path / 'disk' / 'blobs'
    linked.mkdir(parents=True)
    (linked / 'blob').touch()
    (site.backup / 'blobs').symlink_to(linked)
    assert site.run() == 0
    shutil.rmtree(linked)
    assert site.run() != 0
    assert (tmp_path / 'neo-copy' / STACK / 'blobs' / 'blob').exists()


def test_lost_and_overwritten_files_come_back_from_the_off_site_copy(tmp_path: Path) -> None:
    need_root()
    site = OffSite(tmp_path)
    blob, damaged = site.backup / 'blobs/3f/3f9a', site.backup / 'first.neobackup'
    blob.parent.mkdir(parents=True)
    for path in blob, damaged:
        path.write_text('intact')
    assert site.run() == 0
    shutil.rmtree(blob.parent)                      # `blobs` is now an empty mount point
    damaged.write_text('torn')
    assert site.run() == site.run() == 0
    damaged.unlink()
    site.get_back()
    assert blob.read_text() == damaged.read_text() == 'intact'
    assert site.run() == 0
    assert (tmp_path / 'neo-copy' / STACK / 'blobs/3f/3f9a').exists()


def test_removed_files_stay_off_site_for_two_weeks(tmp_path: Path) -> None:
    def age(days: float, *paths: Path) -> None:
        then = datetime.now().timestamp() - days * 86400
        for path in paths:
            os.utime(path, (then, then))
    site = OffSite(tmp_path)
    age(100, site.backup, *site.backup.iterdir())   # the time of the removal counts, not theirs
    assert site.run() == 0
    (site.backup / 'first.neobackup').unlink()
    age(100, site.backup)
    assert site.run() == 0
    run, = site.removed.iterdir()
    age(14.5, run)
    assert site.run() == 0
    assert (run / STACK / 'first.neobackup').exists()

    age(15.5, run, site.removed)
    mark = (site.backup / 'mirrored').rename(tmp_path / 'mirrored')
    assert site.run() != 0 and run.exists()         # nothing expires while the copy fails
    mark.rename(site.backup / 'mirrored')
    age(100, site.backup)
    assert site.run() == 0 and not run.exists()
    assert site.copied() == ['second.neobackup']


def test_an_hourly_copy_does_not_begin_during_the_previous_one(tmp_path: Path) -> None:
    site = OffSite(tmp_path)
    with site.script.open() as held:
        fcntl.flock(held, fcntl.LOCK_EX)
        assert site.run() == 1
    assert site.copied() == []


def fetch(directory: Path) -> None:
    """Fetch two files as docs/lost-machine.md does.  All its paths lead into `directory`."""
    need_program('rsync')
    need_root()
    blocks = re.findall(r'^ *```sh\n(.*?)^ *```', text('lost-machine.md'), re.S | re.M)
    steps = [block for block in blocks if 'vault:neo-copy/' in block or 'chown' in block]
    script = re.sub(' /| vault:', ' ./', ''.join(steps))
    assert not re.search(r':|\.\.', script), 'it would leave the directory of the test'
    (directory / 'neo-copy' / STACK).mkdir(parents=True)
    for file in 'first.neobackup', 'second.neobackup':
        (directory / 'neo-copy' / STACK / file).write_text('of the copy')
    subprocess.run(['sh', '-ec', script], cwd=directory, check=True)


def test_a_machine_without_a_directory_for_backups_fetches_the_copy(tmp_path: Path) -> None:
    fetch(tmp_path)
    assert (tmp_path / 'srv/backup/STACK/first.neobackup').exists()


def test_a_fetch_follows_a_link_and_overwrites_no_file(tmp_path: Path) -> None:
    disk = tmp_path / 'disk'
    disk.mkdir()
    (disk / 'first.neobackup').write_text('present')
    (tmp_path / 'srv/backup').mkdir(parents=True)
    (tmp_path / 'srv/backup' / STACK).symlink_to(disk)
    fetch(tmp_path)
    assert (disk / 'first.neobackup').read_text() == 'present'
    assert (disk / 'second.neobackup').read_text() == 'of the copy'
    assert (disk / 'second.neobackup').stat().st_uid == 1000
