"""The response headers of a signed URL (docs/design/buckets.md, "Signed URLs")."""
import re
from urllib.parse import quote

BINARY = 'application/octet-stream'
NOT_CACHED = 'private, no-store'        # a proxy that follows a redirect drops its headers
MEDIA_TYPE = re.compile(r'[\w.+-]+/[\w!#$&^.+-]+( *;[ -~]*)?', re.ASCII)
LONGEST = 255                   # characters of a name or a type: stores limit the length of a URL


def response_headers(filename: str | None, content_type: str | None) -> dict[str, str]:
    """Return the parameters of a GET for an attachment.  Both arguments may be untrusted."""
    disposition = 'attachment'
    if filename:
        shortened = filename[-LONGEST:]         # keeps the extension
        disposition += "; filename*=UTF-8''" + quote(shortened, safe='', errors='replace')
    if not content_type or len(content_type) > LONGEST or not MEDIA_TYPE.fullmatch(content_type):
        content_type = BINARY
    return {'ResponseContentDisposition': disposition, 'ResponseContentType': content_type,
            'ResponseCacheControl': NOT_CACHED}
