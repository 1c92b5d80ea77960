"""A restore of /backup/1, although the site has moved on to a later number."""
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest

from ..advice import advised
from ..buckets import running
from ..daemons import Cluster
from ..servers.minio import MinIO
from ..servers.s3_server import ADMINISTRATOR
from .installation import Installation
from .media import in_bucket
from .sites import Site, address, fails, succeeds

pytestmark = pytest.mark.release
LATER = 'has a later number'


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Installation]:
    with ExitStack() as stack:
        site = Installation(tmp_path, stack)
        site.commit(b'monday')
        yield site


def export(place: Any, directory: Path, *options: Any) -> list[Any]:
    """Return the arguments that restore into a new FileStorage."""
    name = directory / os.urandom(4).hex()
    return ['--restore', place, '--to-filestorage', '%s.fs' % name, '-b', name, *options]


@pytest.mark.parametrize('medium', ['directory', 'bucket'])
def test_an_earlier_number_is_restored_only_on_request(site: Installation, medium: str) -> None:
    parent = site.directory
    access = ['-f', site.conf]
    if medium == 'bucket':
        bucket = in_bucket().bucket
        parent = 's3://%s/%s' % (bucket.name, bucket.prefix)    # type: ignore[assignment]
        access += ['--endpoint', bucket.endpoint]
    first, second = '%s/9' % parent, '%s/10' % parent
    monday = site.contents()
    succeeds(first, *access)
    site.replace()
    assert LATER not in succeeds('--restore', first, *access)
    site.commit(b'tuesday')
    succeeds(second, *access)

    site.replace()
    refusal = fails('--restore', first + '/', *access, '-y')
    assert '%s %s' % (second, LATER) in refusal and not site.cluster.describe().last_tid
    assert LATER in succeeds(*advised(refusal, '`neobackup %s`'))
    assert site.contents() == monday
    site.replace()
    assert LATER not in succeeds('--restore', second, *access)


def test_a_point_in_time(site: Installation) -> None:
    first, second = site.directory / '1', site.directory / '2'
    monday = site.commit(b'noon')
    succeeds(first, '-f', site.conf)
    site.commit(b'tuesday')
    succeeds(second, '-f', site.conf)
    assert LATER in succeeds(*export(first, site.directory, '--at', hex(monday)))
    for latest in [], ['--at', '2100-01-01-00Z']:
        refusal = fails(*export(first, site.directory, *latest))
        succeeds(*advised(refusal, '`neobackup %s`'))


def test_what_is_no_later_backup_of_the_site(site: Installation) -> None:
    first = site.directory / '1'
    succeeds(first, '-f', site.conf)
    (site.directory / '2').mkdir()
    shutil.copytree(first, site.directory / '3')
    with Cluster(name='other', admin=True) as other:
        other.wait_running()
        Site(other, site.directory).commit({0: b'other'})
        succeeds(site.directory / '4', *address(other))
    assert LATER not in succeeds(*export(first, site.directory))


def test_a_successor_with_another_name_or_key_counts(site: Installation) -> None:
    first = site.directory / '1'
    succeeds(first, '-f', site.conf)
    with Cluster(name='other', admin=True) as other:
        other.wait_running()
        succeeds('--restore', first, *address(other))
        succeeds(site.directory / '2', *address(other))
        assert '/2 ' + LATER in fails(*export(first, site.directory))
        key = site.directory / 'backup.key'
        succeeds(site.directory / '3', *address(other), '--encryption-key', key)
        assert '/3 ' + LATER in fails(*export(first, site.directory))
    site.commit(b'those were drills')
    succeeds(first, '-f', site.conf)
    assert LATER not in succeeds(*export(first, site.directory))


def test_credentials_that_cannot_list_the_parent(site: Installation,
                                                 monkeypatch: pytest.MonkeyPatch) -> None:
    def allow_listing(*prefixes: str) -> None:
        statements = [
            {'Effect': 'Allow', 'Action': ['s3:*Object'], 'Resource': ['arn:aws:s3:::*']},
            {'Effect': 'Allow', 'Action': ['s3:ListBucket'], 'Resource': ['arn:aws:s3:::*'],
             'Condition': {'StringLike': {'s3:prefix': prefixes}}}]
        user = store.new_user_with({'Version': '2012-10-17', 'Statement': statements})
        settings.write_text(user.profile('profile neobackup'))

    settings = site.directory / 'aws.conf'
    settings.write_text(ADMINISTRATOR.profile('profile neobackup'))
    monkeypatch.setenv('AWS_CONFIG_FILE', str(settings))
    store = running(MinIO)
    store.client().create_bucket(Bucket='backups')
    for number in 1, 2:
        site.commit(b'%d' % number)
        succeeds('s3://backups/main/%d' % number, '--endpoint', store.endpoint, '-f', site.conf)
    restore = export('s3://backups/main/1', site.directory, '--endpoint', store.endpoint)
    allow_listing('main/1/*', 'main/2/*')
    assert LATER in fails(*restore)
    allow_listing('main/', 'main/1/*')
    assert 'cannot be read' in fails(*restore)
    allow_listing('main/1/*')
    assert 'cannot see whether s3://backups/main/2' in succeeds(*restore)
