"""What the private S3 servers have in common: a process on loopback, with the bucket `neo`."""
import ctypes
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack, closing
from typing import Any, NamedTuple, Self

from ...local.ports import Port
from ..needs import RELEASE_CHECK, need
from ..temporary import TEMPORARY

ACCESS_KEY, SECRET_KEY = 'GK' + '0e' * 12, '5ec2e7' + '0' * 58         # Garage requires this form
REGION = 'us-east-1'
PR_SET_PDEATHSIG = 1
START_TIMEOUT = 120.0


class User(NamedTuple):
    access_key: str
    secret_key: str

    @property
    def environment(self) -> dict[str, str]:
        return {'AWS_ACCESS_KEY_ID': self.access_key, 'AWS_SECRET_ACCESS_KEY': self.secret_key}

    def profile(self, name: str = 'default') -> str:
        """Return a section of a credentials file."""
        return '[%s]\naws_access_key_id = %s\naws_secret_access_key = %s\n' % (name, *self)

    @classmethod
    def random(cls) -> Self:
        return cls('GK' + os.urandom(12).hex(), os.urandom(32).hex())


ADMINISTRATOR = User(ACCESS_KEY, SECRET_KEY)


def new_client(endpoint: str, user: User) -> Any:
    """Return a boto3 client that makes one attempt per request."""
    import boto3
    from botocore.config import Config

    from ...bucket.s3 import _shared_loader
    session = boto3.Session(*user, region_name=REGION)
    session._session.register_component('data_loader', _shared_loader(None))
    return session.client('s3', endpoint_url=endpoint,
                          config=Config(retries={'total_max_attempts': 1}))


class S3Server:
    """A context manager.  The server does not outlive the thread that starts it."""

    package: str
    program_name: str
    is_in_gate = False          # .ci/run has time for one kind of server

    def __init__(self, parent: str | None = None) -> None:
        if not self.is_in_gate:
            need(RELEASE_CHECK)
        need('%s from conda-forge' % self.package, self.program() is not None)
        self._stack = ExitStack()
        self.directory = self._stack.enter_context(
            tempfile.TemporaryDirectory(prefix='neo-s3-', dir=parent or TEMPORARY))
        self._s3_port = self._new_port()
        self.endpoint = 'http://%s' % self._s3_port
        self.tuning: dict[str, str] = {}        # more variables for the server's environment
        self.process: subprocess.Popen[bytes] | None = None

    @classmethod
    def program(cls) -> str | None:
        """Return the path of the server, or None if tools/install-s3-servers has to provide it."""
        return shutil.which(cls.program_name, path=os.pathsep.join(
            [os.path.join(sys.prefix, 'lib', cls.package, 'bin'), *os.get_exec_path()]))

    def _new_port(self) -> Port:
        return self._stack.enter_context(closing(Port()))

    def __enter__(self) -> Self:
        try:
            self.start()
        except BaseException:
            self.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        self.kill()
        self._stack.close()

    def kill(self) -> None:
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def start(self) -> None:
        """Start the server, also after `kill`, and wait until it stores objects."""
        raise NotImplementedError

    def client(self, user: User = ADMINISTRATOR) -> Any:
        return new_client(self.endpoint, user)

    def _run(self, *arguments: str, **environment: str) -> None:
        prctl = ctypes.CDLL(None).prctl
        with open(os.path.join(self.directory, 'log'), 'a') as log:
            self.process = subprocess.Popen(
                [self.program() or self.program_name, *arguments], cwd=self.directory,
                env={'HOME': self.directory, **self.tuning, **environment},
                stdin=subprocess.DEVNULL, stdout=log, stderr=log,
                preexec_fn=lambda: prctl(PR_SET_PDEATHSIG, signal.SIGKILL))
        self._wait(self.process)

    def _prepare(self, client: Any) -> None:
        """This is repeated until it succeeds."""
        if not any(it['Name'] == 'neo' for it in client.list_buckets()['Buckets']):
            client.create_bucket(Bucket='neo')
        client.put_object(Bucket='neo', Key='ready', Body=bytes(4096))

    def _wait(self, process: 'subprocess.Popen[bytes]') -> None:
        from botocore.exceptions import BotoCoreError, ClientError
        client, deadline = self.client(), time.monotonic() + START_TIMEOUT
        while True:
            try:
                self._prepare(client)
                client.close()
                return
            except (BotoCoreError, ClientError, ChildProcessError) as error:
                if process.poll() is not None or time.monotonic() > deadline:
                    with open(os.path.join(self.directory, 'log')) as log:
                        raise RuntimeError('%s did not start: %s\n%s'
                                           % (type(self).__name__, error, log.read()[-3000:]))
                time.sleep(.2)
