"""A `@@download` view that leaves the files in a bucket to the store."""
import logging
from typing import Any

from plone.base.utils import safe_text
from plone.namedfile.browser import Download
from plone.namedfile.utils import get_contenttype
from plone.subrequest.interfaces import ISubRequest
from plone.transformchain.interfaces import DISABLE_TRANSFORM_REQUEST_KEY

from neo.client.exception import BucketForgotten, BucketRefused, BucketUnavailable
from neo.client.Storage import Storage

EXPIRES = 300                   # seconds
NGINX_LOCATION = '@neo_blob'

logger = logging.getLogger(__name__)


class RedirectingDownload(Download):

    def __call__(self) -> Any:
        requested_field = self.fieldname
        file = self._getFile()          # checks the field's permission; Zope has checked the view's
        url = None
        if self.request.method == 'GET' and self._answers_browser():
            filename = self.filename or getattr(file, 'filename', None) or self.fieldname
            url = signed_url(getattr(file, '_blob', None), filename, get_contenttype(file))
        if url is None:
            self.fieldname = requested_field    # the primary field need not be an attribute
            return super().__call__()
        # Plone's caching rules would replace Cache-Control.
        self.request.environ[DISABLE_TRANSFORM_REQUEST_KEY] = True
        response = self.request.response
        response.setStatus(302)
        response.setHeader('Location', url)
        response.setHeader('Cache-Control', 'private, no-store')
        if self.request.getHeader('X-Sendfile-Type') == 'X-Accel-Redirect':
            response.setHeader('X-Accel-Redirect', NGINX_LOCATION)
        return b''

    def _answers_browser(self) -> bool:
        """Return False if code in Plone wants the content: it would not follow a redirect."""
        return self.request.get('PUBLISHED') is self and not ISubRequest.providedBy(self.request)


def signed_url(blob: Any, filename: str | bytes, content_type: str | bytes) -> str | None:
    """Return the URL of a blob, or None if Zope has to send it."""
    connection = getattr(blob, '_p_jar', None)
    if connection is None:
        return None
    has_savepoint = connection._savepoint_storage is not None
    if blob._p_changed or blob._p_oid in connection._added or has_savepoint:
        return None                     # its content may not be committed
    # A wrapper with its own loadBlob may decrypt the file.  zlibstorage has none.
    storage = getattr(connection.db().storage.loadBlob, '__self__', None)
    if not isinstance(storage, Storage):
        return None
    # A ghost has no valid _p_serial, and activating it would download the file.
    _, serial = connection._storage.load(blob._p_oid)
    try:
        return storage.blob_url(blob._p_oid, serial, expires=EXPIRES, filename=safe_text(filename),
                                content_type=safe_text(content_type))
    except (BucketForgotten, BucketRefused, BucketUnavailable) as error:
        logger.warning('cannot sign a URL, so Zope tries to send the file: %s', error)
        return None
