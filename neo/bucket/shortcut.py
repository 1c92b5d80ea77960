"""GET, HEAD and PUT of an object without boto3's work for each call (docs/design/client.md).

boto3 makes the first such request.  Its success shows the URL and the region of the bucket, and
later ones go straight to botocore's signer and connections.  Importing this needs botocore."""
import re
from collections.abc import Callable
from http import HTTPStatus
from typing import Any, NamedTuple
from urllib.parse import quote

from botocore.auth import S3SigV4Auth
from botocore.awsrequest import AWSPreparedRequest, AWSRequest
from botocore.exceptions import ClientError
from botocore.parsers import RestXMLParser
from botocore.response import StreamingBody

from .content import SENT_AT_ONCE
from .fencing import Fence

OPERATIONS = {'GET': 'GetObject', 'HEAD': 'HeadObject', 'PUT': 'PutObject'}
HEADERS = {'Range': 'Range', 'ContentLength': 'Content-Length', 'ContentMD5': 'Content-MD5'}
PARAMETERS = {'Bucket', 'Key', 'Body', *HEADERS}
FIELDS = {'ETag': 'ETag', 'ContentRange': 'Content-Range'}      # of an answer, with their headers
USUAL_SIGNATURE = re.compile(r'AWS4-HMAC-SHA256 Credential=\S+/(?P<region>[^/]*)/s3/aws4_request,')


class Route(NamedTuple):
    url: str                    # what precedes a key
    region: str
    user_agent: str


class Shortcut:
    """Stands in for a boto3 client, and raises the same errors.  Its own answers have only FIELDS,
    ContentLength, the HTTPHeaders and Body.  They fire no events: `note_answer` gets each one."""

    def __init__(self, client: Any, credentials: Any, fence: Fence | None,
                 note_answer: Callable[[dict[str, Any]], None]) -> None:
        self._client, self._credentials = client, credentials
        self._fence, self._note_answer = fence, note_answer
        self._routes: dict[str, Route] = {}     # by bucket
        self._connections: Any = getattr(getattr(client, '_endpoint', None), 'http_session', None)
        if self._connections is None:           # botocore does not promise that attribute
            return
        events = client.meta.events
        for operation in OPERATIONS.values():
            events.register('before-parameter-build.s3.' + operation, _note_object)
            events.register('after-call.s3.' + operation, self._adopt_route)
        events.register_last('request-created.s3', _note_route)         # after the signer

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client, name)

    def get_object(self, **params: Any) -> Any:
        return self._request('GET', params) or self._client.get_object(**params)

    def head_object(self, **params: Any) -> Any:
        return self._request('HEAD', params) or self._client.head_object(**params)

    def put_object(self, **params: Any) -> Any:
        is_small = 'ContentLength' in params and params['ContentLength'] <= SENT_AT_ONCE
        is_fenced = self._fence is not None and self._fence.limits_upload(params['Key'])
        answer = self._request('PUT', params) if is_small and not is_fenced else None
        return answer or self._client.put_object(**params)

    def _adopt_route(self, http_response: Any, context: dict[str, Any], **_: Any) -> None:
        if http_response.status_code < HTTPStatus.MULTIPLE_CHOICES and 'neo_route' in context:
            self._routes[context['neo_bucket']] = context['neo_route']

    def _request(self, method: str, params: dict[str, Any]) -> dict[str, Any] | None:
        """Return None if boto3 has to make this request."""
        route = self._routes.get(params['Bucket'])
        if route is None or not params['Key'] or params.keys() - PARAMETERS:
            return None
        request = self._signed(method, route, params)
        response = self._connections.send(request)
        has_failed = response.status_code >= HTTPStatus.MULTIPLE_CHOICES
        answer = _failure(response) if has_failed else _success(method, response)
        if has_failed and _may_have_moved(response, answer, route):
            self._routes.pop(params['Bucket'], None)
            request.reset_stream()
            return None
        self._note_answer(answer)
        if has_failed:
            raise ClientError(answer, OPERATIONS[method])
        return answer

    def _signed(self, method: str, route: Route, params: dict[str, Any]) -> Any:
        headers = {header: str(params[name]) for name, header in HEADERS.items() if name in params}
        request = AWSRequest(method, route.url + quote(params['Key']), headers)
        request.context['client_config'] = self._client.meta.config     # the body is not signed
        credentials = self._credentials.get_frozen_credentials()        # renews temporary ones
        S3SigV4Auth(credentials, 's3', route.region).add_auth(request)
        headers = {**dict(request.headers.items()), 'User-Agent': route.user_agent}
        return AWSPreparedRequest(method, request.url, headers, params.get('Body'),
                                  stream_output=method == 'GET')


def _note_object(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    context.update(neo_bucket=params['Bucket'], neo_key=quote(params['Key']))


def _note_route(request: Any, **_: Any) -> None:
    key = request.context.get('neo_key')
    signature = USUAL_SIGNATURE.match(request.headers.get('Authorization', ''))
    if key and signature and request.url.endswith('/' + key):
        request.context['neo_route'] = Route(
            request.url.removesuffix(key), signature['region'], request.headers['User-Agent'])


def _success(method: str, response: Any) -> dict[str, Any]:
    headers = response.headers
    answer = {field: headers[header] for field, header in FIELDS.items() if header in headers}
    answer['ResponseMetadata'] = {'HTTPStatusCode': response.status_code, 'HTTPHeaders': headers}
    if 'Content-Length' in headers:
        answer['ContentLength'] = int(headers['Content-Length'])
    if method == 'GET':
        answer['Body'] = StreamingBody(response.raw, answer.get('ContentLength'))
    elif b'<Error' in response.content:
        answer.pop('ETag', None)        # "200 OK" was sent before the outcome was known
    return answer


def _failure(response: Any) -> dict[str, Any]:
    received = {'status_code': response.status_code, 'headers': response.headers,
                'body': response.content}
    return dict(RestXMLParser().parse(received, None))


def _may_have_moved(response: Any, answer: dict[str, Any], route: Route) -> bool:
    region = response.headers.get('x-amz-bucket-region') or answer.get('Error', {}).get('Region')
    if response.status_code == HTTPStatus.BAD_REQUEST:
        return region not in (None, '', route.region)
    return bool(response.status_code < HTTPStatus.BAD_REQUEST)
