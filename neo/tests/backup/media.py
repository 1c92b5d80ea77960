"""Backups of tests in a bucket."""
import subprocess
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from neo.backup.medium.bucket import BucketMedium
from neo.cluster.table.blob_settings import url_of
from neo.protocol.types import Bucket

from ..buckets import new_prefix, server
from ..needs import need_program
from ..servers.seaweedfs import ACCESS_KEY, SECRET_KEY

# For a test with the fixture `site` or `single`.
on_both_media = pytest.mark.parametrize(
    'kind_of_medium', ['directory', pytest.param('bucket', marks=pytest.mark.release)])


class Prefix:
    """Takes the place of a directory in `Site.folder`, and in the arguments of `run`."""

    def __init__(self, bucket: Bucket) -> None:
        self.bucket = bucket
        self.words = url_of(bucket), *(['--endpoint', bucket.endpoint] if bucket.endpoint else ())

    def __str__(self) -> str:
        return url_of(self.bucket)

    def glob(self, pattern: str) -> list[Path]:
        with closing(BucketMedium(self.bucket._replace(endpoint=server().endpoint))) as medium:
            paths = [Path(file.name) for file in medium.files(recursive=True)]
        return [path for path in paths if path.match(pattern)]


def in_bucket(like: Bucket | None = None, **changes: Any) -> Any:
    return Prefix((like or new_prefix())._replace(**changes))


def copy(source: Any, destination: Any) -> Any:
    """Copy a backup with rclone, and return the destination."""
    need_program('rclone')
    environment, sides = {'RCLONE_CONFIG': '', 'PATH': '/usr/bin:/usr/local/bin'}, []
    for remote, side in ('from', source), ('to', destination):
        if isinstance(side, Prefix):
            settings = {'type': 's3', 'provider': 'Other', 'endpoint': side.bucket.endpoint,
                        'access_key_id': ACCESS_KEY, 'secret_access_key': SECRET_KEY}
            environment |= {('rclone_config_%s_%s' % (remote, key)).upper(): value
                            for key, value in settings.items()}
            side = '%s:%s/%s' % (remote, side.bucket.name, side.bucket.prefix)
        sides.append(str(side))
    subprocess.run(['rclone', '-q', '--s3-no-check-bucket', 'copy', '--exclude', '/leases/**',
                    *sides], env={**environment, 'AWS_EC2_METADATA_DISABLED': 'true'}, check=True)
    return destination
