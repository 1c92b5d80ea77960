"""A private S3 server on loopback, for tests and benchmarks."""
import ctypes
import json
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import MutableMapping
from contextlib import ExitStack, suppress
from typing import Any

from ...local.ports import Port

ACCESS_KEY, SECRET_KEY = 'neo', 'only-on-loopback'
PR_SET_PDEATHSIG = 1
START_TIMEOUT = 120.0


def isolate_aws(environment: MutableMapping[str, str]) -> None:
    """Let AWS libraries find this server's credentials, and no account or host outside."""
    for name in [it for it in environment if it.startswith('AWS_')]:
        del environment[name]
    environment.update(
        AWS_ACCESS_KEY_ID=ACCESS_KEY, AWS_SECRET_ACCESS_KEY=SECRET_KEY,
        AWS_DEFAULT_REGION='us-east-1', AWS_EC2_METADATA_DISABLED='true',
        AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull, BOTO_CONFIG=os.devnull,
        AWS_ENDPOINT_URL='http://127.0.0.1:1')      # where nothing listens


def program() -> str | None:
    """Return the path of SeaweedFS, or None if tools/install-seaweedfs has not provided it."""
    return shutil.which('weed', path=os.pathsep.join(
        [os.path.join(sys.prefix, 'lib/seaweedfs/bin'), *os.get_exec_path()]))


class SeaweedFS:
    """A context manager.  The server does not outlive the thread that starts it."""

    def __init__(self, parent: str | None = None) -> None:
        self._stack = ExitStack()
        self.directory = self._stack.enter_context(
            tempfile.TemporaryDirectory(prefix='neo-s3-', dir=parent))
        self._ports = {'%s.port%s' % (part, kind): Port()
                       for part in ('master', 'volume', 'filer', 's3') for kind in ('', '.grpc')}
        for port in self._ports.values():
            self._stack.callback(port.close)
        self.endpoint = 'http://%s' % self._ports['s3.port']
        self.process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> 'SeaweedFS':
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
            for name, port in self._ports.items():      # no option moves these sockets
                with suppress(FileNotFoundError):
                    os.unlink('/tmp/seaweedfs-%s-grpc-%d.sock' % (name.split('.')[0], port.number))

    def start(self) -> None:
        """Start the server, also after `kill`, and wait until it stores objects."""
        with open(os.path.join(self.directory, 's3.json'), 'w') as file:
            json.dump({'identities': [{
                'name': 'neo', 'actions': ['Admin', 'Read', 'Write', 'List'],
                'credentials': [{'accessKey': ACCESS_KEY, 'secretKey': SECRET_KEY}]}]}, file)
        prctl = ctypes.CDLL(None).prctl
        with open(os.path.join(self.directory, 'log'), 'a') as log:
            self.process = subprocess.Popen([
                program() or 'weed', '-logtostderr', 'server', '-ip=127.0.0.1', '-dir=.', '-s3',
                '-s3.config=s3.json', '-s3.port.iceberg=0', '-master.peers=none',
                '-master.telemetry=false', '-master.volumeSizeLimitMB=4096', '-volume.max=500',
                '-filer.localSocket=filer.sock', '-s3.localSocket=s3.sock',
                *['-%s=%d' % (name, port.number) for name, port in self._ports.items()]],
                cwd=self.directory, env={'HOME': self.directory}, stdin=subprocess.DEVNULL,
                stdout=log, stderr=log, preexec_fn=lambda: prctl(PR_SET_PDEATHSIG, signal.SIGKILL))
        self._wait(self.process)

    def client(self) -> Any:
        """Return a boto3 client that makes one attempt per request."""
        import boto3
        from botocore.config import Config
        return boto3.Session(ACCESS_KEY, SECRET_KEY, region_name='us-east-1').client(
            's3', endpoint_url=self.endpoint, config=Config(retries={'total_max_attempts': 1}))

    def _wait(self, process: 'subprocess.Popen[bytes]') -> None:
        from botocore.exceptions import BotoCoreError, ClientError
        client, deadline = self.client(), time.monotonic() + START_TIMEOUT
        while True:
            try:
                if not any(it['Name'] == 'neo' for it in client.list_buckets()['Buckets']):
                    client.create_bucket(Bucket='neo')
                client.put_object(Bucket='neo', Key='ready', Body=bytes(4096))
                client.close()
                return
            except (BotoCoreError, ClientError) as error:
                if process.poll() is not None or time.monotonic() > deadline:
                    with open(os.path.join(self.directory, 'log')) as log:
                        raise RuntimeError('SeaweedFS did not start: %s\n%s'
                                           % (error, log.read()[-3000:]))
                time.sleep(.05)
