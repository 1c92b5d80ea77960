"""Requests that the store refuses if they arrive late (docs/design/backup-leases.md).

They are signed like presigned URLs, whose period of validity the store checks by its own clock."""
import re
import time
from collections.abc import Callable
from functools import cache
from typing import Any, NamedTuple

from ..errors import BucketUnavailable
from ..runtime.system.locks import reentrant_lock

DELETIONS = 'DeleteObject', 'DeleteObjects'
PUBLICATIONS = 'PutObject', 'CompleteMultipartUpload', 'CopyObject'
SIGNER = 'neo-fenced'           # its name in botocore
GATEWAY_GAVE_UP = 408, 502, 504         # the store may still get the request
MAY_BE_LATE = 400, 401, 403             # stores have no common code for an expired signature
SIGNATURE = re.compile(r'[?&]X-Amz-Algorithm=[^\s"\']*')


class Window(NamedTuple):
    start: int                  # Unix time, by the store's clock
    seconds: int

    @property
    def end(self) -> int:
        return self.start + self.seconds


class Fence:
    """`window_of(key, is_deletion)` returns when a change may arrive, or None for any time.  The
    key includes the prefix; of a batch, it is the first one."""

    def __init__(self, window_of: Callable[[str, bool], Window | None]) -> None:
        self._window_of, self._lock = window_of, reentrant_lock()
        self._unanswered: dict[object, tuple[str, bool, Window]] = {}

    def attach(self, client: Any) -> None:
        _add_signer()
        events = client.meta.events
        for operation in *DELETIONS, *PUBLICATIONS:
            events.register('before-parameter-build.s3.' + operation, self._begin)
            events.register_first('choose-signer.s3.' + operation, _choose_signer)
            events.register('before-sign.s3.' + operation, self._note_request)
            events.register('response-received.s3.' + operation, self._note_outcome)
            events.register('response-received.s3.' + operation, _follow_region)

    def limits_upload(self, key: str) -> bool:
        return self._window_of(key, False) is not None

    def is_quiet(self, now: float) -> bool:
        """Return whether no request can still arrive after this time of the store."""
        with self._lock:
            self._unanswered = {id: change for id, change in self._unanswered.items()
                                if change[2].end >= now}
            return not self._unanswered

    def _begin(self, params: dict[str, Any], model: Any, context: dict[str, Any], **_: Any) -> None:
        key = params.get('Key') or params['Delete']['Objects'][0]['Key']
        is_deletion = model.name in DELETIONS
        if window := self._window_of(key, is_deletion):
            context[SIGNER] = object(), (key, is_deletion, window)

    def _note_request(self, request: Any, **_: Any) -> None:
        if SIGNER in request.context:
            id, change = request.context[SIGNER]
            with self._lock:
                self._unanswered[id] = change

    def _note_outcome(self, context: dict[str, Any], response_dict: dict[str, Any] | None,
                      exception: Exception | None, **_: Any) -> None:
        from botocore.exceptions import ConnectTimeoutError, EndpointConnectionError
        if SIGNER not in context:
            return
        id, (key, is_deletion, window) = context[SIGNER]
        status = response_dict['status_code'] if response_dict else 0
        was_not_sent = isinstance(exception, (ConnectTimeoutError, EndpointConnectionError))
        with self._lock:
            if was_not_sent or status not in (0, *GATEWAY_GAVE_UP):
                self._unanswered.pop(id, None)
            if status == 200 and not is_deletion:       # an earlier attempt would change nothing
                self._unanswered = {id: change for id, change in self._unanswered.items()
                                    if change[:2] != (key, False)}
        if status in MAY_BE_LATE and self._window_of(key, is_deletion) not in (window, None):
            raise BucketUnavailable('it has refused a request that may have arrived too late')


def without_signature(message: str) -> str:
    return SIGNATURE.sub('', message)


def _follow_region(parsed_response: dict[str, Any] | None, **_: Any) -> None:
    """Make botocore sign again for the bucket's region.  It knows only the error for a header."""
    error = (parsed_response or {}).get('Error', {})
    if error.get('Code') == 'AuthorizationQueryParametersError' and error.get('Region'):
        error['Code'] = 'AuthorizationHeaderMalformed'


def _choose_signer(context: dict[str, Any], **_: Any) -> str | None:
    return SIGNER if SIGNER in context else None


@cache
def _add_signer() -> None:
    from botocore import auth

    class Signer(auth.S3SigV4QueryAuth):        # type: ignore[misc]
        def _modify_request_before_signing(self, request: Any) -> None:
            _id, (_key, _is_deletion, window) = request.context[SIGNER]
            start = time.gmtime(window.start)
            request.context['timestamp'] = time.strftime(auth.SIGV4_TIMESTAMP, start)
            self._expires = window.seconds
            body, request.data = request.data, b''      # botocore would take it for a form
            super()._modify_request_before_signing(request)
            request.data = body

    auth.AUTH_TYPE_MAPS[SIGNER] = Signer
