"""Restores in place from the generations of a site's backup in a bucket."""
import os
import re
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from ...bucket.prefix import BucketClient
from ...cluster.table.blob_settings import url_of
from ...restoring.generations import Generations
from ...scripts import neoctl
from ..advice import advised
from ..backup.installation import Installation, options_in, question_in, undoing
from ..backup.sites import succeeds
from ..bucket_faults import FaultyStore, denied
from ..buckets import new_prefix, running, server
from ..locations import located
from ..servers.minio import NO_DELETE, MinIO
from ..servers.s3_server import ADMINISTRATOR


class Machines(Installation):
    """A site that backs up into a bucket."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self.prefix = new_prefix()
        self.url = url_of(self.prefix)
        super().__init__(directory, stack, self.url)

    def keep_blobs_in(self, url: str, endpoint: str) -> None:
        assert not neoctl.main(['-f', str(self.conf), 'set', 'blob-store', url,
                                '--endpoint', endpoint, '--above', '0'])

    def damage(self, pattern: str, deletes: bool) -> None:
        """Delete the last object whose key matches, or flip a bit in its middle."""
        with closing(BucketClient(self.prefix)) as client:
            key = max(found.key for found in client.list() if re.search(pattern, found.key))
            if deletes:
                client.delete([key])
            else:
                data = bytearray(client.get(key))
                data[len(data) // 2] ^= 1
                client.put(key, bytes(data))

    def backups(self) -> list[int]:
        return [generation.last for generation in Generations(located(self.url)).written]


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Machines]:
    aws = tmp_path / 'aws.conf'
    aws.write_text('%sendpoint_url = %s\n' % (ADMINISTRATOR.profile('profile neobackup'),
                                              server().endpoint))
    monkeypatch.setenv('AWS_CONFIG_FILE', str(aws))
    with ExitStack() as stack:
        yield Machines(tmp_path, stack)


@pytest.fixture
def proxy(machines: Machines) -> Iterator[FaultyStore]:
    """The backup's bucket is behind it."""
    with FaultyStore(server().endpoint) as proxy:
        aws = machines.directory / 'aws.conf'
        aws.write_text(aws.read_text().replace(server().endpoint, proxy.endpoint))
        yield proxy


@pytest.mark.release
@pytest.mark.parametrize('deletes', [False, True])
def test_a_damaged_file_of_transactions(machines: Machines, deletes: bool) -> None:
    site = machines.application()
    for data in b'intact', os.urandom(50_000):
        site.commit({0: data})
        machines.back_up()
    machines.damage(r'/0001-.*\.neobackup$', deletes)
    machines.replace()
    said = machines.restore_in_place(status=1)
    assert '--list' not in said and not machines.contents()
    point, = re.findall(r'--at (0x\w+)', said)
    machines.restore_in_place('--at', point)
    assert machines.contents()[0][1] == b'intact'
    machines.back_up()


@pytest.mark.release
def test_damage_does_not_lead_to_the_backup_of_an_earlier_cluster(machines: Machines) -> None:
    machines.application().commit({0: b'earlier'})
    machines.back_up()
    machines.replace()
    machines.restore_in_place()
    machines.application().commit({0: b'later'})
    machines.back_up()
    machines.damage(r'^2-.*\.neobackup$', deletes=True)
    machines.replace()
    assert 'missing' in machines.restore_in_place(status=1) and not machines.contents()


@pytest.mark.release
def test_a_damaged_blob_and_a_closed_account(machines: Machines) -> None:
    with FaultyStore(server().endpoint) as closed:
        machines.keep_blobs_in(url_of(new_prefix()), closed.endpoint)
        machines.application().commit({0: b'root 1'}, {1: os.urandom(600_000)})
        machines.back_up()
        machines.damage(r'/blobs/.*[0-9a-f]{60}$', deletes=False)
        closed.inject(denied)
        machines.replace()
        machines.keep_blobs_in(url_of(new_prefix()), server().endpoint)
        refusal = machines.restore_in_place(status=1)
        advice, = re.findall(r'add (--lost-blobs --lost-store \S*\w)', refusal)
        assert 'lost: blob 0x1' in machines.restore_in_place(*advice.split())


@pytest.mark.release
def test_the_store_of_the_blobs_is_lost_too(machines: Machines) -> None:
    with FaultyStore(server().endpoint) as lost:
        machines.keep_blobs_in(url_of(new_prefix()), lost.endpoint)
        assert not machines.cluster.ctl('set', 'blob-grace', '30d')[1]
        machines.application().commit({0: b'root 1'}, {1: b'a blob' * 100_000})
        expected = machines.contents()
        machines.back_up()
        lost.inject(denied)
        machines.replace()
        words = advised(machines.restore_in_place(status=1),
                        'choose another with `neoctl set blob-store URL`', URL=url_of(new_prefix()))
        assert not neoctl.main(['-f', str(machines.conf), *words, '--endpoint', server().endpoint])
        machines.restore_in_place()
    assert machines.contents() == expected
    assert '30 d' in machines.cluster.ctl('print', 'blobs')[0]


@pytest.mark.release
def test_a_fork_is_met_before_the_cluster_is_emptied(machines: Machines) -> None:
    site = machines.application()
    site.commit({0: b'production'})
    wanted = site.contents()
    machines.back_up()
    site.truncate(0)
    site.commit({0: b'emptied by mistake'})
    machines.back_up()
    machines.replace()
    machines.application().commit({0: b'started too early'})
    before = machines.contents()
    said = machines.restore_in_place(status=1).partition('branch 2:')[0]
    assert machines.contents() == before
    words = advised(said.partition('To restore this branch')[2], '`neoctl restore --in-place %s`')
    machines.restore_in_place(*options_in(words))
    assert machines.contents() == wanted
    succeeds(*advised(said, 'run `neobackup --make-default --branch %d %s`'))
    machines.replace()
    machines.restore_in_place()
    assert machines.contents() == wanted


@pytest.mark.release
def test_credentials_that_cannot_delete(machines: Machines) -> None:
    store = running(MinIO)
    (machines.directory / 'aws.conf').write_text('%sendpoint_url = %s\n' % (
        store.new_user(NO_DELETE).profile('profile neobackup'), store.endpoint))
    machines.application().commit({0: b'root'})
    machines.back_up()
    idle = time.time()
    machines.back_up()                  # it records the idle period without deleting anything
    machines.replace()
    machines.restore_in_place('--at=%f' % idle)
    assert machines.contents()[0][1] == b'root'


def test_restoring_in_place(machines: Machines) -> None:
    machines.commit(b'monday')
    last_night = machines.contents()
    machines.back_up()
    machines.commit(b'mistake')
    today = machines.contents()
    said = machines.restore_in_place()
    assert 'rolled back' in question_in(said) and machines.contents() == last_night
    machines.restore_in_place(*undoing(said))
    assert machines.contents() == today
    machines.back_up()

    machines.replace()
    machines.commit(b'a new site')
    new_site = machines.contents()
    machines.restore_in_place(agrees=False)
    assert len(machines.backups()) == 1
    said = machines.restore_in_place()
    assert machines.contents() == today
    machines.back_up()
    machines.restore_in_place(*undoing(said))
    assert machines.contents() == new_site


@pytest.mark.release
def test_restoring_in_place_with_blobs_in_a_bucket(machines: Machines, proxy: FaultyStore) -> None:
    aws = machines.directory / 'aws.conf'
    aws.write_text(aws.read_text() + ADMINISTRATOR.profile('default'))
    machines.keep_blobs_in(machines.url + '-blobs', proxy.endpoint)
    machines.commit(b'monday')
    last_night = machines.contents()
    machines.back_up()
    machines.commit(b'mistake')
    today = machines.contents()
    said = machines.restore_in_place()
    assert 'rolled back' in question_in(said)
    assert '1 transaction added' in machines.restore_in_place(*undoing(said))
    assert machines.contents() == today and not machines.cluster.ctl('blobs', 'check')[1]
    monday = '--at=%#x' % last_night[0][0]

    blobs = machines.prefix._replace(prefix=machines.prefix.prefix + '-blobs')
    with closing(BucketClient(blobs)) as client:
        client.delete([found.key for found in client.list() if found.size == len(b'monday') * 1000])
    proxy.inject(denied, 'PUT', '-blobs')
    assert 'cannot write blobs' in machines.restore_in_place(monday, status=1)
    proxy.heal()
    assert 'erased' in question_in(machines.restore_in_place(monday))
    assert machines.contents() == last_night

    machines.back_up()
    machines.replace()
    machines.restore_in_place()
    assert machines.contents() == last_night
    assert '-blobs' in machines.cluster.ctl('print', 'summary')[0]
