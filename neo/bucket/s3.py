"""Requests to an S3 store: the connection, retries, and the meaning of errors.

Of boto3, this needs only botocore, which is imported when a bucket is used.  The rest would take
2 MB in each process."""
import os
import random
import time
from base64 import b64encode
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from email.utils import parsedate_to_datetime
from functools import cache
from hashlib import md5
from importlib.util import find_spec
from traceback import walk_tb
from typing import Any
from urllib.parse import urlsplit
from weakref import WeakKeyDictionary

from ..errors import BucketRefused, BucketUnavailable, MissingObject, NEOStorageError
from ..runtime.system import clock
from ..variables import value_of
from .aws_variables import check_variables, endpoint_in, new_session, quoted_keys_note
from .content import SENT_AT_ONCE
from .fencing import Fence, without_signature
from .outages import Outages
from .tasks import Scope
from .trickling import require_progress

ATTEMPTS = 6                    # unless it is worth waiting until the timeout
FIRST_DELAY = .1                # seconds before the first retry; it doubles each time,
DOUBLINGS = 4                   # … but only so often
STALLED_SHARE = 1 / 6           # of the timeout: a request that is silent for so long is repeated
COPY_SHARE = 10                 # … but a store may be silent while it copies a whole part
CONNECTIONS = 64
KEY_FILES = 'config-file', 'shared-credentials-file'    # sources that botocore reads only once
KEY_CHECK_INTERVAL = 1.0        # seconds
WRONG_MD5 = {'BadDigest', 'InvalidDigest'}      # the second is Garage's
TRANSIENT_STATUS = {408, 409, 429}      # besides 5xx
BUSY_STATUS = {429, 503}
BUSY_CODES = {'SlowDown', 'Throttling', 'ThrottlingException'}
FULL_CODES = {'QuotaExceeded', 'XMinioAdminBucketQuotaExceeded', 'XMinioStorageFull'}
TRANSIENT_CODES = {
    *BUSY_CODES, *FULL_CODES, 'RequestTimeout', 'InternalError',
    'ExpiredToken',                                                     # a new one may be there
    *WRONG_MD5, 'IncompleteBody', 'XAmzContentSHA256Mismatch'}          # damaged on the way
OF_CREDENTIALS = {'ExpiredToken', 'InvalidToken', 'InvalidAccessKeyId', 'SignatureDoesNotMatch',
                  'Unauthorized', '401'}
REJECTED_STATUS = {401, 403}    # Garage answers an unknown key like a missing permission
CHECK = 'Check the store and its endpoint, and try again'
RENEW = 'Renew the AWS credentials of this process'
ADVICE = {
    **dict.fromkeys(OF_CREDENTIALS, 'Correct the AWS credentials of this process'),
    'AccessDenied': 'Check the AWS credentials of this process, and allow them this operation',
    'AuthorizationHeaderMalformed': 'Check the region in the AWS settings of this process:'
                                    ' AWS_DEFAULT_REGION, its profile, or else AWS_REGION',
    'NoSuchBucket': 'Check the bucket name and the endpoint, or create the bucket'}
OF_A_LOST_STORE = {'NoSuchBucket', 'AllAccessDisabled', 'AccountProblem', 'InvalidAccessKeyId'}
BAD_BUNDLE = 'No such file', 'Permission denied', '[X509'               # in a TLS error
NOT_IMPLEMENTED = 501


class Refused(BucketRefused):
    """The store has answered with this HTTP `status` and error `code`."""

    status, code = 0, ''

    @property
    def may_be_unsupported(self) -> bool:
        """Whether a simpler request may succeed."""
        return self.status in (400, 405, NOT_IMPLEMENTED)


class Expired(BucketUnavailable):
    """Temporary credentials could not be renewed."""


class S3:
    """`timeout` is in seconds: it limits each wait for the store, and the time in which a failed
    request is retried.  `counters` are those of the client statistics.  If the AWS configuration
    has this `profile`, its settings take precedence over the environment."""

    def __init__(self, endpoint: str, timeout: float, counters: Counter[str],
                 profile: str = '') -> None:
        if find_spec('boto3') is None:
            raise BucketRefused('buckets need boto3: install neo-zodb[s3]')
        check_variables()
        self._profile = profile
        self._endpoint, self.timeout, self._counters = endpoint, timeout, counters
        self._clients: dict[float, Any] = {}    # by their timeout; `setdefault` needs no lock
        self._credentials = WeakKeyDictionary[Any, Any]()       # of each client
        self._next_key_check = 0.0
        self.outages = Outages(timeout)
        self.fence: Fence | None = None
        self.waits_for_outages = False          # as it does for a busy store
        self.stop: Callable[[], object] = bool  # true once the process is asked to exit
        self._has_given_up = False              # since the last success
        self.if_gone = ''                       # ends the errors that a lost store would cause
        self._profile_note = ''                 # ends those that the credentials may cause
        self._used_endpoint = endpoint          # it may come from the AWS settings

    def close(self) -> None:
        clients, self._clients = self._clients, {}
        for client in list(clients.values()):
            client.close()

    def _session(self) -> tuple[Any, str]:
        """Return a new session, and its endpoint if that is not the default."""
        if not self._profile:
            return new_session(), self._endpoint
        configuration = new_session()
        settings = configuration.full_config['profiles'].get(self._profile)
        path = configuration.get_config_variable('config_file')
        if not settings:
            self._profile_note = ('. It uses the default credentials, because %s has no'
                                  ' [profile %s]' % (path, self._profile))
            return new_session(), self._endpoint
        self._profile_note = '. It uses the AWS profile %s' % self._profile
        session = new_session(profile=self._profile)
        if 'region' in settings:
            session.set_config_variable('region', settings['region'])
        return session, self._endpoint or settings.get('endpoint_url', '')

    def _connect(self, timeout: float) -> Any:
        from botocore.config import Config

        from .shortcut import Shortcut
        try:
            session, endpoint = self._session()
            if not session.get_config_variable('region'):       # other SDKs read this variable
                session.set_config_variable('region', value_of('AWS_REGION') or None)
            if not endpoint and not session.get_config_variable('ignore_configured_endpoint_urls'):
                endpoint = endpoint_in(os.environ)
            loader = _shared_loader(session.get_config_variable('data_path'))
            session.register_component('data_loader', loader)
            parsers = session.get_component('response_parser_factory')
            parsers.set_parser_defaults(timestamp_parser=_parse_time)
            client = session.create_client(
                's3', endpoint_url=endpoint or None, config=Config(
                    connect_timeout=timeout, read_timeout=timeout, tcp_keepalive=True,
                    retries={'total_max_attempts': 1}, max_pool_connections=CONNECTIONS,
                    # Uploads bring their own checksums, and downloads are verified by SHA-256.
                    request_checksum_calculation='when_required',
                    response_checksum_validation='when_required',
                    s3={'payload_signing_enabled': False}))
        except ValueError as error:
            raise BucketRefused('the S3 settings are invalid: %s' % error) from error
        require_progress(client)
        self._used_endpoint = client.meta.endpoint_url
        client.meta.events.register('before-call.s3.DeleteObjects', _add_md5)
        client.meta.events.register_first('choose-signer.s3.GetObject', _choose_url_signer)
        client.meta.events.register('before-parameter-build.s3.GetObject', _use_regional_host)
        client.meta.events.register('before-sign.s3', _send_at_once)
        client.meta.events.register('after-call.s3', self._note_answer)
        if self.fence is not None:
            self.fence.attach(client)
        client = Shortcut(client, session.get_credentials(), self.fence, self._note_answer)
        self._credentials[client] = session.get_credentials()
        return self._clients.setdefault(timeout, client)

    def _is_outdated(self, client: Any) -> bool:
        """Return whether a new client would have other credentials than this one."""
        try:
            current = self._session()[0].get_credentials().get_frozen_credentials()
            return bool(current != self._credentials[client].get_frozen_credentials())
        except Exception:
            return True                 # a new client reports what is wrong with them

    def reload_rotated_keys(self) -> None:
        """Notice a new key in the AWS files: a process that only signs URLs sees no rejection."""
        if clock.now() < self._next_key_check:
            return
        self._next_key_check = clock.now() + KEY_CHECK_INTERVAL
        for client in list(self._clients.values()):
            credentials = self._credentials[client]
            if credentials and credentials.method in KEY_FILES and self._is_outdated(client):
                self.close()

    def _attempt[Result](self, attempt: Callable[[Any], Result], timeout: float) -> Result:
        """Make one attempt, and another if its credentials were rejected and have been replaced."""
        client = self._clients.get(timeout) or self._connect(timeout)
        try:
            return attempt(client)
        except Exception as error:
            if not (_may_need_other_credentials(error) and self._is_outdated(client)):
                raise
        self.close()
        return attempt(self._connect(timeout))

    def _note_answer(self, parsed: dict[str, Any], **_: Any) -> None:
        if 'Body' in parsed:
            return                      # it may stall yet: its reader notes the progress
        if 'Error' not in parsed or not isinstance(_of_answer('', '', parsed), BucketUnavailable):
            self.outages.answered()

    def retry[Result](self, url: str, attempt: Callable[[Any], Result],
                      scope: Scope | None = None, is_patient: bool = False,
                      is_copy: bool = False) -> Result:
        """Return `attempt(boto3 client)`, which is repeated after transient errors, and once if it
        stalls.  A request `is_patient` if it may take long, or must not arrive after the next."""
        timeout = self.timeout * (COPY_SHARE if is_copy else 1 if is_patient else STALLED_SHARE)
        scope, deadline, number = scope or Scope(), None, 0
        while True:
            scope.check()
            began, number = clock.now(), number + 1
            try:
                result = self._attempt(attempt, timeout)
                self._has_given_up = False
                return result
            except Exception as error:
                if 'Invalid header value' in str(error):        # it quotes the credentials
                    self.close()
                    raise BucketRefused('%s: the AWS credentials or the region contain a line'
                                        ' break: remove it' % url) from None
                translated = self._translated(url, error)
                if translated is error and not isinstance(error, BucketUnavailable):
                    raise
                if not isinstance(translated, BucketUnavailable):
                    if _may_need_other_credentials(error):
                        translated.args = (str(translated) + self._profile_note
                                           + _endpoint_note(self._used_endpoint, url),)
                    if isinstance(translated, Refused):
                        translated.args = (str(translated) + quoted_keys_note(),)
                    if isinstance(translated, Refused) and translated.code in OF_A_LOST_STORE:
                        translated.args = (str(translated) + self.if_gone,)
                    raise translated from error
                # A transfer can be long without being stuck: it gets a second attempt.
                is_long = clock.now() - began > 2 * timeout
                if clock.now() - began >= timeout:
                    timeout = max(timeout, self.timeout)
                    for client in list(self._clients.values()):
                        client.close()          # its idle connections may be dead too
                deadline = deadline or (clock.now() if is_long else began) + self.timeout
                delay = FIRST_DELAY * 2 ** min(number - 1, DOUBLINGS) * random.uniform(.5, 1.5)
                may_repeat = number < ATTEMPTS or self._is_worth_waiting(error)
                is_final = not may_repeat or clock.now() + delay > deadline
                self.outages.failed(began, url, _text(error), is_final)
                if is_final:
                    self._has_given_up = True
                    self._counters['failures'] += 1
                    is_expired = _is_from_refresh(error) or code_of(error) == 'ExpiredToken'
                    advice = RENEW if is_expired else CHECK + self.if_gone
                    kind = Expired if is_expired else BucketUnavailable
                    raise kind('%s is unavailable (attempts: %d): %s. %s'
                               % (url, number, _text(error), advice)) from error
            self._counters['retries'] += 1
            time.sleep(delay)

    def _is_worth_waiting(self, error: Exception) -> bool:
        """Return whether to retry until the timeout.  The cleanup after a failure does not."""
        if self._has_given_up or self.stop():
            return False
        if _status_of(error) in BUSY_STATUS or code_of(error) in BUSY_CODES:
            return True
        is_outage = not isinstance(error, NEOStorageError) and code_of(error) not in FULL_CODES
        return is_outage and self.waits_for_outages

    def _translated(self, url: str, error: Exception) -> Exception:
        from botocore import exceptions, parsers
        from urllib3.exceptions import HTTPError
        message = '%s: %s' % (url, _text(error))
        if isinstance(error, NEOStorageError):
            return error
        if isinstance(error, exceptions.ClientError):
            if code_of(error) in OF_CREDENTIALS:
                self.close()            # the next request reads them again
            return _of_answer(url, message, error.response)
        if 'CERTIFICATE_VERIFY_FAILED' in message:
            return BucketRefused(message + '. Name its certificate authority in AWS_CA_BUNDLE')
        if isinstance(error, exceptions.SSLError) and any(
                symptom in message for symptom in BAD_BUNDLE):
            return BucketRefused(message + '. Check the file that AWS_CA_BUNDLE names')
        if isinstance(error, (
                exceptions.ConnectionError, exceptions.HTTPClientError, parsers.ResponseParserError,
                exceptions.IncompleteReadError, exceptions.CredentialRetrievalError, HTTPError)):
            return BucketUnavailable(message)
        if isinstance(error, exceptions.NoCredentialsError):
            self.close()                # the next request searches again
            return BucketRefused(message + '. Give this process AWS credentials, for example in'
                                 ' AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or on a database'
                                 ' machine with AWS_CONFIG_FILE=/etc/neo/aws.conf'
                                 + self._profile_note)
        if isinstance(error, exceptions.BotoCoreError):
            return BucketRefused(message)
        if _is_from_refresh(error):
            self.close()
            return BucketUnavailable(message)   # like ExpiredToken
        return error


def code_of(error: Exception) -> str:
    """Return the error code in the store's answer, or '' if this is another kind of error."""
    from botocore.exceptions import ClientError
    return error.response.get('Error', {}).get('Code', '') if isinstance(error, ClientError) else ''


def _status_of(error: Exception) -> int:
    """Return the HTTP status of the store's answer, or 0 if this is another kind of error."""
    from botocore.exceptions import ClientError
    if not isinstance(error, ClientError):
        return 0
    return int(error.response.get('ResponseMetadata', {}).get('HTTPStatusCode', 0))


def is_unreachable(error: BucketUnavailable) -> bool:
    """Return whether a request was sent, and at most a gateway has answered it."""
    cause = error.__cause__
    if not isinstance(cause, Exception) or _is_from_refresh(cause):
        return False
    return not code_of(cause) or code_of(cause).isdigit()


def _may_need_other_credentials(error: Any) -> bool:
    """HEAD is also refused for a missing key, so the listing that follows it decides."""
    if not code_of(error) or error.operation_name == 'HeadObject':
        return False
    return _status_of(error) in REJECTED_STATUS or code_of(error) in OF_CREDENTIALS


def _endpoint_note(endpoint: str, url: str) -> str:
    """With the bucket name twice in a request, restricted credentials do not cover its key."""
    bucket, parts = url.split('/')[2], urlsplit(endpoint)
    if bucket in parts.path.split('/') or parts.netloc.startswith(bucket + '.'):
        return '. Check the endpoint too: it must not contain the bucket name'
    return ''


def _is_from_refresh(error: Exception) -> bool:
    """Return whether botocore could not get temporary credentials.  It has no exception for that:
    expired ones raise RuntimeError, and a missing token file OSError."""
    return any(frame.f_globals.get('__name__') == 'botocore.credentials'
               for frame, _ in walk_tb(error.__traceback__))


def _text(error: Exception) -> str:
    """Return the message without botocore's own count of retries, which is always 0."""
    return without_signature(str(error)).replace(' (reached max retries: 0)', '').rstrip('.')


def _of_answer(url: str, message: str, answer: dict[str, Any]) -> NEOStorageError:
    """Return the exception for an error.  botocore reports one in a "200 OK" with status 500."""
    code = answer.get('Error', {}).get('Code', '')
    status = answer.get('ResponseMetadata', {}).get('HTTPStatusCode', 0)
    if code == 'NoSuchKey':
        return MissingObject('%s does not exist' % url)
    if code in TRANSIENT_CODES or status in TRANSIENT_STATUS or 500 <= status != NOT_IMPLEMENTED:
        return BucketUnavailable(message)
    refused = Refused('%s. %s' % (message, ADVICE[code]) if code in ADVICE else message)
    refused.status, refused.code = status, code
    return refused


@cache
def _shared_loader(path: str | None) -> Any:
    """Each session would take 0.1 s to load its own copy of botocore's description of S3."""
    from botocore.loaders import create_loader

    from .descriptions import LeanFiles
    loader = create_loader(path)
    loader.file_loader = LeanFiles(loader.file_loader)
    return loader


def _parse_time(value: Any) -> Any:
    """Parse the two usual forms quickly: botocore's parser takes most of the time of a listing."""
    with suppress(ValueError, AttributeError):
        if value.endswith('Z'):
            return datetime.fromisoformat(value)
        if value.endswith(' GMT'):
            return parsedate_to_datetime(value)
    from botocore.utils import parse_timestamp
    return parse_timestamp(value)


def content_md5(data: bytes) -> str:
    return b64encode(md5(data, usedforsecurity=False).digest()).decode()


def _choose_url_signer(signature_version: object, **_: Any) -> str | None:
    """Sign URLs with version 4.  In older regions, botocore would use the obsolete version 2."""
    return 's3v4-query' if signature_version in ('v4-query', 's3v4-query') else None


def _use_regional_host(context: dict[str, Any], **_: Any) -> None:
    """Sign URLs for the host that requests use.  botocore would name Amazon's global one, which
    does not serve the regions that were opened since 2019."""
    context['use_global_endpoint'] = False


def _send_at_once(request: Any, **_: Any) -> None:
    """Save the round trip of `Expect: 100-continue`.  With an empty body, that header also makes
    some versions of botocore hang in the next request."""
    if int(request.headers.get('Content-Length', 0)) <= SENT_AT_ONCE:
        del request.headers['Expect']


def _add_md5(params: dict[str, Any], **_: Any) -> None:
    """Add the header that boto3 no longer sends, and that older stores require."""
    params['headers']['Content-MD5'] = content_md5(params['body'])
