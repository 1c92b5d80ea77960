"""What is left out of botocore's descriptions changes no address."""
import pytest

from neo.bucket.descriptions import SERVICES
from neo.bucket.s3 import _shared_loader


@pytest.mark.long
@pytest.mark.parametrize('service', ['s3', 'sts', 'sso', 'sso-oidc'])
@pytest.mark.parametrize('region', ['us-east-1', 'eu-west-3', 'cn-north-1', 'garage'])
def test_clients_for_buckets_and_credentials_stay_the_same(service: str, region: str) -> None:
    sessions = pytest.importorskip('botocore.session')
    lean = sessions.Session()
    lean.register_component('data_loader', _shared_loader(None))
    keys = {'aws_access_key_id': 'a', 'aws_secret_access_key': 'b'}
    ours = lean.create_client(service, region, **keys).meta
    theirs = sessions.Session().create_client(service, region, **keys).meta
    assert ours.service_model.endpoint_prefix in SERVICES
    assert (ours.endpoint_url, ours.region_name) == (theirs.endpoint_url, theirs.region_name)
    assert ours.config.signature_version == theirs.config.signature_version
