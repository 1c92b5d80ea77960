"""Tries all that NEO relies on in a store, before any blob depends on it."""
import os
import tempfile
from contextlib import closing, suppress

from ...bucket.content import PART, measure
from ...bucket.names import Reference
from ...bucket.prefix import BucketClient
from ...client.exception import BrokenData, BucketRefused, MissingObject, NEOStorageError
from ...cluster.monitoring.summary import Nothing
from ...cluster.table.blob_settings import location_of

PROBE, SMALL = '.neo-probe', 'small'
UNVERIFIED = ('. Warning: this store accepts an upload with a wrong checksum (Content-MD5), so it'
              ' does not notice damage on the way')
UNABORTED = ('. Warning: unfinished multipart uploads cannot be listed and aborted, so they would'
             ' keep their space. Allow that, or let a lifecycle rule abort them')


class Inconsistent(Exception):
    """The effect of a request is not visible."""


def probe(prefix: BucketClient, timeout: float) -> str:
    """Return a warning to append, or ''.  Raises Nothing, BucketRefused and BucketUnavailable."""
    bucket = prefix.bucket
    inside = bucket._replace(prefix=('%s/%s' % (bucket.prefix, PROBE)).lstrip('/'))
    with closing(BucketClient(inside, timeout)) as client:
        # Nothing is written unless it can be found and deleted again.
        client.delete(_keys(client))
        client.delete([SMALL])          # the listing may be empty, and then proves nothing
        try:
            return _try_requests(client)
        except (Inconsistent, MissingObject):
            raise Nothing('%s does not show a write or a deletion at once: NEO needs a store with'
                          ' strong consistency' % location_of(bucket)) from None
        except BrokenData:
            raise Nothing('%s returns other data than it was given: check the store, and any proxy'
                          ' in front of it' % location_of(bucket)) from None
        finally:
            with suppress(NEOStorageError):
                for key in {SMALL, *_keys(client)}:
                    client.delete([key])


def _keys(client: BucketClient) -> list[str]:
    return [listed.key for listed in client.list()]


def _try_requests(client: BucketClient) -> str:
    accepts_damaged = client.accepts_damaged(SMALL)
    for data in b'', os.urandom(16):    # markers are empty, and pins are overwritten
        client.put(SMALL, data)
        if (client.get(SMALL), client.size(SMALL)) != (data, len(data)):
            raise Inconsistent
    large, size = _transfer_in_parts(client)
    sizes = {SMALL: len(data), large: size}
    if {listed.key: listed.size for listed in client.list(page=1)} != sizes:
        raise Inconsistent
    client.delete(sizes)
    if _keys(client) or client.size(large) is not None:
        raise Inconsistent
    return UNVERIFIED * accepts_damaged + UNABORTED * (not _aborts_uploads(client, large))


def _aborts_uploads(client: BucketClient, key: str) -> bool:
    """Return whether a round of deletion could remove an abandoned upload."""
    abandoned = client.begin_upload(key)
    with suppress(BucketRefused):
        listed = list(client.unfinished())
        for upload in listed:           # also those of a probe that was killed
            client.abort(upload)
        if listed and not any(client.unfinished()):
            return True
    with suppress(BucketRefused):
        client.abort(abandoned)
    return False


def _transfer_in_parts(client: BucketClient) -> tuple[str, int]:
    """Upload a blob in two parts, read it by ranges, and return its key and size."""
    try:
        with tempfile.TemporaryFile(buffering=0) as file:
            file.seek(PART - 16)
            file.write(os.urandom(32))
            content = measure(file)
            reference = Reference(client.bucket.id, content.digest, 0)
            client.upload(reference, file, content)
    except OSError as error:
        raise Nothing('cannot write a temporary file in TMPDIR: %s' % error) from error
    for _ in client.read(reference):
        pass
    return reference.key, content.size
