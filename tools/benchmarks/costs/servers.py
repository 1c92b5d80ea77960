"""A neoserver as in its container, with its backup in a directory or in a bucket."""
import json
import os
import re
import shutil
import sys
from contextlib import ExitStack, closing
from pathlib import Path
from typing import NamedTuple

from ..peers import COMPLETE_WITHIN, BenchError
from ..server import NEOServer
from ..work import open_storage

from neo.local.process import poll
from neo.tests.bucket_faults import FaultyStore
from neo.tests.servers.s3_server import ADMINISTRATOR, REGION, S3Server

HEALTH_CHECK = re.compile(r'HEALTHCHECK --interval=(\d+)s.*?CMD (\[.*?\])', re.DOTALL)


class HealthCheck(NamedTuple):
    interval: int           # seconds
    command: list[str]


class ContainedServer(NEOServer):

    is_encrypted = True

    @property
    def environment(self) -> dict[str, str]:
        return {'PYTHONPATH': str(self.root), 'NEO_DIR': str(self._volume),
                'NEO_CONTAINER': 'disposable'}

    def health_check(self) -> HealthCheck:
        """Return that of the checkout's image."""
        text = (self.root / 'deploy' / 'container' / 'Containerfile').read_text()
        match = HEALTH_CHECK.search(text)
        assert match is not None
        program, *arguments = json.loads(match[2])
        installed = Path(sys.executable).with_name(program)     # PYTHONPATH chooses the checkout
        script = self.root / 'deploy' / 'container' / program
        if script.exists():             # the image puts it in front of the program
            for directory in 'bin', 'libexec':
                Path(self.dir, directory).mkdir()
            Path(self.dir, 'libexec', program).symlink_to(installed)
            installed = Path(self.dir, 'bin', program)
            shutil.copy(script, installed)
        return HealthCheck(int(match[1]), [str(installed), *arguments])


class BucketServer(ContainedServer):
    """`proxy` lists its requests."""

    name = 'NEO, bucket'

    def __init__(self, store: S3Server) -> None:
        super().__init__()
        self._store = store
        self._prefix = 'site-' + os.urandom(8).hex()
        self._key = Path(self.dir, 'key')
        self._key.write_text(os.urandom(32).hex())
        self._stack = ExitStack()
        self.proxy = self._stack.enter_context(FaultyStore(store.endpoint))

    def stop(self) -> None:
        with self._stack:
            super().stop()

    @property
    def environment(self) -> dict[str, str]:
        return {**super().environment, **ADMINISTRATOR.environment, 'AWS_DEFAULT_REGION': REGION,
                'AWS_ENDPOINT_URL': self.proxy.endpoint, 'AWS_EC2_METADATA_DISABLED': 'true'}

    def backup_options(self) -> list[object]:
        return ['--backup', 's3://neo/' + self._prefix, '--encryption-key', self._key]

    def end_silence(self) -> None:
        """Do nothing: only the store dates its objects, so a restore waits for up to a minute."""

    def wait_for_backup(self) -> None:
        with closing(open_storage(self.name, self.contact, read_only=True)) as storage:
            last = storage.lastTransaction()
        ending = '-%s.neobackup' % last.hex()

        def has_last() -> bool:
            with closing(self._store.client()) as client:
                pages = client.get_paginator('list_objects_v2').paginate(
                    Bucket='neo', Prefix=self._prefix)
                return any(found['Key'].endswith(ending)
                           for page in pages for found in page.get('Contents', ()))

        if not poll(has_last, COMPLETE_WITHIN, 1.0):
            raise BenchError('the backup of the neoserver does not catch up')
