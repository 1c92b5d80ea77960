"""SeaweedFS, the S3 server of most tests and of the benchmarks."""
import json
import os
from collections.abc import MutableMapping
from contextlib import suppress
from typing import Any

from ..ports import closed_port
from .s3_server import ADMINISTRATOR, S3Server

ACCESS_KEY, SECRET_KEY = ADMINISTRATOR


def isolate_aws(environment: MutableMapping[str, str]) -> None:
    """Let AWS libraries find this server's credentials, and no account or host outside."""
    for name in [it for it in environment if it.startswith('AWS_')]:
        del environment[name]
    environment.update(
        AWS_ACCESS_KEY_ID=ACCESS_KEY, AWS_SECRET_ACCESS_KEY=SECRET_KEY,
        AWS_DEFAULT_REGION='us-east-1', AWS_EC2_METADATA_DISABLED='true',
        AWS_CONFIG_FILE=os.devnull, AWS_SHARED_CREDENTIALS_FILE=os.devnull, BOTO_CONFIG=os.devnull,
        AWS_ENDPOINT_URL='http://%s' % closed_port())


class SeaweedFS(S3Server):

    package, program_name = 'seaweedfs', 'weed'
    is_in_gate = True

    def __init__(self, parent: str | None = None) -> None:
        super().__init__(parent)
        self._ports = {'%s.port%s' % (part, kind): self._new_port()
                       for part in ('master', 'volume', 'filer') for kind in ('', '.grpc')}
        self._ports |= {'s3.port': self._s3_port, 's3.port.grpc': self._new_port()}

    def kill(self) -> None:
        super().kill()
        for name, port in self._ports.items():      # no option moves these sockets
            with suppress(FileNotFoundError):
                os.unlink('/tmp/seaweedfs-%s-grpc-%d.sock' % (name.split('.')[0], port.number))

    def start(self) -> None:
        with open(os.path.join(self.directory, 's3.json'), 'w') as file:
            json.dump({'identities': [{
                'name': 'neo', 'actions': ['Admin', 'Read', 'Write', 'List'],
                'credentials': [{'accessKey': ACCESS_KEY, 'secretKey': SECRET_KEY}]}]}, file)
        self._run(
            '-logtostderr', 'server', '-ip=127.0.0.1', '-dir=.', '-s3',
            '-s3.config=s3.json', '-s3.port.iceberg=0', '-master.peers=none',
            '-master.telemetry=false', '-master.volumeSizeLimitMB=4096', '-volume.max=500',
            '-filer.localSocket=filer.sock', '-s3.localSocket=s3.sock',
            *['-%s=%d' % (name, port.number) for name, port in self._ports.items()])

    def _prepare(self, client: Any) -> None:
        """Version 4.18 stalls every upload after the first until it is 15 s old.  A test would see
        its request repeated."""
        super()._prepare(client)
        client.put_object(Bucket='neo', Key='ready', Body=bytes(4096))


program = SeaweedFS.program
