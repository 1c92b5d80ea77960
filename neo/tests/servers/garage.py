"""Garage, an S3 server without versions or conditional writes: `buckets.running(Garage)`."""
import os
import subprocess
from typing import Any

from .s3_server import ADMINISTRATOR, REGION, S3Server, User

CONFIGURATION = '''\
metadata_dir = "meta"
data_dir = "data"
db_engine = "sqlite"
replication_factor = 1
compression_level = "none"
rpc_bind_addr = "%(rpc)s"
rpc_public_addr = "%(rpc)s"
rpc_secret = "%(secret)s"
[s3_api]
s3_region = "%(region)s"
api_bind_addr = "%(s3)s"
'''


class Garage(S3Server):

    package = program_name = 'garage'

    def __init__(self, parent: str | None = None) -> None:
        super().__init__(parent)
        with open(os.path.join(self.directory, 'garage.toml'), 'w') as file:
            file.write(CONFIGURATION % {'rpc': self._new_port(), 's3': self._s3_port,
                                        'secret': os.urandom(32).hex(), 'region': REGION})
        self._has_layout = self._has_bucket = False

    def start(self) -> None:
        self._run('--config=garage.toml', 'server', RUST_LOG='warn')

    def new_user(self) -> User:
        """Return a user who may do everything in the bucket `neo`."""
        return self._add(User.random())

    def remove_user(self, user: User) -> None:
        self._administer('key', 'delete', '--yes', user.access_key)

    def _add(self, user: User) -> User:
        self._administer('key', 'import', '--yes', *user)
        self._administer('bucket', 'allow', '--read', '--write', '--owner', 'neo',
                         '--key', user.access_key)
        return user

    def _prepare(self, client: Any) -> None:
        if not self._has_layout:
            node = self._administer('node', 'id', '--quiet').partition('@')[0]
            self._administer('layout', 'assign', '--zone=here', '--capacity=100G', node)
            self._administer('layout', 'apply', '--version=1')
            self._has_layout = True
        if not self._has_bucket:
            self._administer('bucket', 'create', 'neo')
            self._add(ADMINISTRATOR)
            self._has_bucket = True
        super()._prepare(client)

    def _administer(self, *arguments: str) -> str:
        done = subprocess.run([self.program() or 'garage', '--config=garage.toml', *arguments],
                              cwd=self.directory, env={}, capture_output=True, text=True)
        if done.returncode:
            raise ChildProcessError(done.stderr)
        return done.stdout
