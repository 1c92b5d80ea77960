"""The timeout for slow answers relies on private names of botocore, and is lost without them."""
from contextlib import closing

import pytest

from ...bucket.trickling import require_progress


@pytest.mark.parametrize('scheme', ['http', 'https'])
@pytest.mark.parametrize('proxy', [None, 'http://127.0.0.1:2'], ids=['direct', 'proxy'])
def test_botocore_uses_our_connections(scheme: str, proxy: str | None) -> None:
    """Nothing connects here.  test_bucket.py shows the effect, but only for direct HTTP."""
    url = scheme + '://127.0.0.1:1'
    client = pytest.importorskip('boto3').client(
        's3', 'us-east-1', endpoint_url=url, aws_access_key_id='id', aws_secret_access_key='key')
    with closing(client):
        require_progress(client)
        manager = client._endpoint.http_session._get_connection_manager(url, proxy)
        connection = manager.connection_from_url(url)._new_conn()
        assert type(connection).__module__ == require_progress.__module__
