"""Direct requests as on AWS: the bucket is in the host name, behind an HTTP proxy."""
import gzip
import json
import threading
from contextlib import closing
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest

from ...client.exception import MissingObject
from ..bucket_faults import Exchange, FaultyStore, cut
from ..buckets import new_prefix, running
from ..servers.minio import MinIO
from .test_bucket import SMALL, Client
from .test_bucket_credentials import settings as settings


class VirtualHosts(MinIO):

    def _run(self, *arguments: str, **environment: str) -> None:
        super()._run(*arguments, **environment, MINIO_DOMAIN='localhost')


def encoded(exchange: Exchange) -> None:
    exchange.forward()
    exchange.answer_headers['content-encoding'] = 'gzip'


@pytest.mark.long
def test_virtual_hosts_through_a_proxy(settings: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    store, issued = running(VirtualHosts), settings.with_name('issued')
    first, second = store.new_user(), store.new_user()

    def issue(key: str, secret: str, minutes: int) -> None:
        end = datetime.now(UTC) + timedelta(minutes=minutes)
        issued.write_text(json.dumps({'Version': 1, 'AccessKeyId': key, 'SecretAccessKey': secret,
                                      'Expiration': end.isoformat()}))
    settings.write_text('[default]\ncredential_process = cat %s\n'
                        's3 =\n  addressing_style = virtual\n' % issued)
    bucket = new_prefix(store)._replace(endpoint='http://localhost:' + store.endpoint.split(':')[2])
    with FaultyStore(store.endpoint) as proxy, closing(Client(bucket, 600)) as client:
        monkeypatch.setenv('http_proxy', proxy.endpoint)
        monkeypatch.setenv('no_proxy', '')
        issue(*first, minutes=5)
        client.path, data = settings.with_name('file'), gzip.compress(SMALL)
        reference = client.write(data)
        client.put('first', b'')
        issue(*second, minutes=600)

        seen, connections = list[Exchange](), set[threading.Thread]()
        proxy.inject(seen.append)
        proxy.inject(lambda _: connections.add(threading.current_thread()))
        proxy.inject(encoded, 'GET', '/blobs/')
        for key in 'a b+c%20/é~?#&=', "*'();:@$,[]", 'neo':
            with pytest.raises(MissingObject):
                client.get(key)
            for body in b'', data:
                client.put(key, body)
                assert (client.get(key), client.size(key)) == (body, len(body))
            assert client.load(reference, len(data)) == data
        assert len(connections) == 2 and not client.counters['retries']     # one for each timeout
        for read in lambda: client.get('neo'), lambda: client.load(reference, len(data)):
            proxy.inject(cut, times=1)
            assert read() == data
    for exchange in seen:
        assert exchange.path.startswith('http://neo.localhost:')
        assert second.access_key in exchange.headers['Authorization']
        assert 'amz-sdk-request' not in exchange.headers
