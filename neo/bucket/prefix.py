"""Access to one prefix of an S3 bucket (docs/design/client.md, "Transfers to a bucket")."""
from base64 import b64encode
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import closing, suppress
from copy import copy
from email.utils import parsedate_to_datetime
from functools import partial
from hashlib import sha256
from itertools import islice
from typing import IO, Any, NamedTuple

from ..errors import BrokenData, BucketRefused, BucketUnavailable, MissingObject, NEOStorageError
from ..cluster.table.blob_settings import forget_advice
from ..protocol.limits import WAIT_TIMEOUT
from ..protocol.types import MAX_ID, Bucket
from .content import BLOCK, LARGEST_PART, Body, Content, Part, SharedFile, ranges
from .fencing import Fence
from .names import CONDEMNED, Reference, keys_of, reference_of
from .s3 import S3, WRONG_MD5, Refused, code_of, content_md5
from .tasks import Scope, Task, in_order
from .trickling import joining

PARTS_AT_ONCE = 8               # of one object
PAGE = 1000                     # keys in a listing or a batch deletion: the limit of S3
ABORT_WAIT = 2.0                # seconds that a failed upload waits for its abort
VERIFIED = 64 * 1024            # bytes up to which even a commit verifies an object that it reuses
DIRECTORY_MARKERS = '/', '_$folder$'            # how their keys end
NO_LISTING = 'the answer is not a listing. The endpoint must not contain the bucket name'
REPAIR = 'upload an intact file with that SHA-256 under the same name'


class Listed(NamedTuple):
    key: str
    size: int
    modified: float             # Unix time, by the store's clock
    etag: str = ''


class Unfinished(NamedTuple):
    """A multipart upload that was neither completed nor aborted.  Its parts take space."""
    key: str
    id: str
    began: float | None         # Unix time, by the store's clock; some stores do not report it


class BucketClient:
    """All keys are relative to the prefix.  Every method may raise BucketRefused, or
    BucketUnavailable after retrying for about `timeout` seconds at most.  Threads may share a
    client; a forked process needs its own."""

    def __init__(self, bucket: Bucket, timeout: float = WAIT_TIMEOUT,
                 counters: Counter[str] | None = None, profile: str = '') -> None:
        self.bucket = bucket
        self.counters = Counter[str]() if counters is None else counters
        self._prefix = bucket.prefix + '/' if bucket.prefix else ''
        self._s3 = S3(bucket.endpoint, timeout, self.counters, profile)
        self.outages = self._s3.outages
        self._corrupt: set[Reference] = set()       # they are not reused

    @classmethod
    def of_cluster(cls, bucket: Bucket, timeout: float = WAIT_TIMEOUT,
                   counters: Counter[str] | None = None) -> 'BucketClient':
        """Return a client for a prefix that a cluster lists.  Its errors say how to forget it."""
        client = cls(bucket, timeout, counters)
        client._s3.if_gone = '. ' + forget_advice(bucket)
        return client

    def close(self) -> None:
        self._s3.close()

    def prepare(self) -> None:
        """Load the library and the credentials now, rather than in several tasks at once."""
        self._s3.retry(self.url(''), lambda s3: None)

    def fence_with(self, fence: Fence) -> None:
        self._s3.fence = fence
        self._s3.close()

    def wait_for_outages(self, stop: Callable[[], object] = bool) -> None:
        """Retry until the timeout even if the store fails at once, unless `stop()` is true."""
        self._s3.waits_for_outages = True
        self._s3.stop = stop

    def at(self, prefix: str) -> 'BucketClient':
        """Return a client for another prefix of the bucket, which shares the connections."""
        other = copy(self)
        other.bucket, other._prefix = self.bucket._replace(prefix=prefix), prefix + '/'
        return other

    def parents(self) -> Iterator['BucketClient']:
        prefix = self.bucket.prefix
        while prefix := prefix.rpartition('/')[0]:
            yield self.at(prefix)

    def url(self, key: str) -> str:
        return 's3://%s/%s%s' % (self.bucket.name, self._prefix, key)

    def signed_url(self, key: str, seconds: int, headers: dict[str, str]) -> str:
        """Return a URL with which anybody can GET an object.  This sends no request."""
        self._s3.reload_rotated_keys()
        return self._s3.retry(self.url(key), lambda s3: s3.generate_presigned_url(
            'get_object', {**self._address(key), **headers}, seconds))

    def _request(self, method: str, key: str, scope: Scope | None = None, **options: Any) -> Any:
        return self._s3.retry(self.url(key), lambda s3: getattr(s3, method)(
            **self._address(key), **options), scope, is_patient=True)

    def _address(self, key: str) -> dict[str, str]:
        return {'Bucket': self.bucket.name, 'Key': self._prefix + key}

    # -- small objects and listings ---------------------------------------------------------------
    def put(self, key: str, data: bytes, is_patient: bool = True) -> None:
        """Unless it `is_patient`, a stalled request is repeated early, and may arrive later."""
        self._s3.retry(self.url(key), lambda s3: _acknowledged(s3.put_object(
            **self._address(key), Body=data, ContentLength=len(data),
            ContentMD5=content_md5(data))), is_patient=is_patient)

    def accepts_damaged(self, key: str) -> bool:
        """Write an object with a wrong checksum, and return whether the store has accepted it."""
        def attempt(s3: Any) -> bool:
            try:
                s3.put_object(**self._address(key), Body=b'damaged', ContentMD5=content_md5(b''))
            except Exception as error:
                if code_of(error) not in WRONG_MD5:
                    raise
                return False
            return True
        try:
            return self._s3.retry(self.url(key), attempt, is_patient=True)
        except Refused:
            return False

    def get(self, key: str) -> bytes:
        """Return a small object.  Raises MissingObject."""
        return self._get(key, lambda s3: bytes(s3.get_object(**self._address(key))['Body'].read()))

    def size(self, key: str) -> int | None:
        """Return the size of an object, or None if there is none."""
        try:
            return int(self._get(
                key, lambda s3: s3.head_object(**self._address(key)))['ContentLength'])
        except MissingObject:
            return None

    def modified(self, key: str) -> float | None:
        """Return the time of an object in whole seconds, or None if the store does not say.  This
        is cheaper than a listing.  Raises MissingObject."""
        answer = self._get(key, lambda s3: s3.head_object(**self._address(key)))
        try:
            text = answer['ResponseMetadata']['HTTPHeaders']['last-modified']
            return parsedate_to_datetime(text).timestamp()
        except (KeyError, ValueError):
            return None

    def _get(self, key: str, attempt: Callable[[Any], Any], scope: Scope | None = None,
             is_listed: bool = False) -> Any:
        try:
            return self._s3.retry(self.url(key), attempt, scope)
        except Refused as error:
            # The answers to HEAD, and those of a gateway, have no error code.  And S3 answers 403
            # for a missing key unless the whole bucket may be listed.
            if not (error.code == '404' or not is_listed and (
                    error.status == 403 or error.code.isdigit())):
                raise
            # A listing reports a missing bucket, and renews expired credentials.
            if is_listed or not any(
                    listed.key == key for listed in self.list(key, scope=scope)):
                raise MissingObject('%s does not exist' % self.url(key)) from error
        return self._get(key, attempt, scope, True)

    def delete(self, keys: Iterable[str]) -> None:
        """Delete objects, in no particular order.  They need not exist."""
        keys = iter(keys)
        while batch := [*islice(keys, PAGE)]:
            for key in self._delete_batch(batch) if len(batch) > 1 else batch:
                with suppress(MissingObject):
                    self._request('delete_object', key)

    def _delete_batch(self, keys: Sequence[str]) -> Sequence[str]:
        """Return the keys whose deletion the store has not confirmed."""
        try:
            answer = self._s3.retry(self.url(keys[0]), lambda s3: s3.delete_objects(
                Bucket=self.bucket.name,
                Delete={'Objects': [{'Key': self._prefix + key} for key in keys]}), is_patient=True)
        except Refused as error:
            if error.may_be_unsupported:
                return keys
            raise
        deleted = {entry.get('Key') for entry in answer.get('Deleted', ())}
        return [key for key in keys if self._prefix + key not in deleted]

    def list(self, start: str = '', after: str = '', scope: Scope | None = None,
             page: int = PAGE, recursive: bool = True) -> Iterator[Listed]:
        """Yield the objects whose keys begin with `start` and follow the key `after`.  Not every
        store sorts them.  The directory markers of consoles and copy tools are omitted."""
        depth = {} if recursive else {'Delimiter': '/'}
        for found in self._pages('list_objects_v2', start, ['ContinuationToken'], scope,
                                 {'StartAfter': self._prefix + after} if after else {},
                                 MaxKeys=page, **depth):
            for entry in found.get('Contents', ()):
                if not entry['Key'].endswith(DIRECTORY_MARKERS):
                    etag = entry.get('ETag', '').strip('"')
                    yield Listed(entry['Key'][len(self._prefix):], entry['Size'],
                                 entry['LastModified'].timestamp(), etag)

    def subdirectories(self) -> Iterator[str]:
        """Yield the distinct first segments of the keys that have several."""
        for found in self._pages('list_objects_v2', '', ['ContinuationToken'], None, {},
                                 Delimiter='/'):
            for entry in found.get('CommonPrefixes', ()):
                yield entry['Prefix'][len(self._prefix):].removesuffix('/')

    def unfinished(self, start: str = '') -> Iterator[Unfinished]:
        """Yield the multipart uploads whose keys begin with `start`, also those in progress."""
        upload = None
        for upload in self._unfinished(start):
            yield upload
        if upload is None:      # MinIO lists only those of one key, or of the whole bucket
            with suppress(Refused):
                yield from self._unfinished(start, Prefix='')

    def _unfinished(self, start: str, **options: str) -> Iterator[Unfinished]:
        for page in self._pages('list_multipart_uploads', start, ['KeyMarker', 'UploadIdMarker'],
                                None, {}, **options):
            for upload in page.get('Uploads', ()):
                if upload['Key'].startswith(self._prefix + start):
                    key, upload_id = upload['Key'][len(self._prefix):], upload['UploadId']
                    began = upload['Initiated'].timestamp() if 'Initiated' in upload else None
                    yield Unfinished(key, upload_id, began)

    def begin_upload(self, key: str, scope: Scope | None = None) -> Unfinished:
        answer = self._request('create_multipart_upload', key, scope)
        return Unfinished(key, answer['UploadId'], None)

    def abort(self, upload: Unfinished) -> None:
        """Discard a multipart upload.  If it is still in progress, its transaction is retried."""
        try:
            self._request('abort_multipart_upload', upload.key, UploadId=upload.id)
        except Refused as error:
            if error.code != 'NoSuchUpload':
                raise

    def _pages(self, method: str, start: str, markers: Sequence[str], scope: Scope | None,
               position: dict[str, str], **options: int | str) -> Iterator[Any]:
        options.setdefault('Prefix', self._prefix + start)

        def fetch(s3: Any) -> Any:
            page = getattr(s3, method)(Bucket=self.bucket.name, **position, **options)
            following = {name: page['Next' + name] for name in markers if page.get('Next' + name)}
            if 'IsTruncated' not in page:
                raise BucketUnavailable(NO_LISTING)
            if page['IsTruncated'] and following in ({}, position):
                raise BucketUnavailable('its listing is incomplete')
            return page, following
        while True:
            try:
                page, position = self._s3.retry(self.url(start), fetch, scope)
            except MissingObject as error:      # it has taken the bucket name for a key
                raise BucketRefused('%s: %s' % (self.url(start), NO_LISTING)) from error
            yield page
            if not page['IsTruncated']:
                return

    # -- storing blobs ----------------------------------------------------------------------------
    def store(self, digest: bytes, size: int, generation: int,
              upload: Callable[[Reference], None], scope: Scope | None = None,
              verified: Container[Reference] | None = None) -> Reference:
        """Return an object with this content; `upload` is called unless one can be reused.
        With `verified`, an object that is not among those is read completely before it is reused.

        Only a transaction whose table has this `generation` may commit the result."""
        listed = {entry.key: entry.size for entry in self.list(keys_of(digest), scope=scope)}
        marked = {key.partition(CONDEMNED)[0] for key in listed if CONDEMNED in key}
        own = Reference(self.bucket.id, digest, generation)
        while own.key in marked:        # by an owner that does not know this generation
            own = own._replace(generation=(own.generation + 1) % MAX_ID)
        for key in sorted(listed, key=lambda key: key != own.key):
            found = reference_of(self.bucket, key)
            if found is None or key in marked:
                continue
            if found in self._corrupt or listed[key] != size:
                continue
            completely = verified is not None and found not in verified
            # A listing is not atomic: the object and its marker may have been deleted during it.
            if self.is_readable(found, size, completely, scope):
                self.counters['reused'] += 1
                return found
        upload(own)
        return own

    def is_readable(self, reference: Reference, size: int, completely: bool = False,
                    scope: Scope | None = None) -> bool:
        """Read the beginning of an object in one request, and verify it if that is all of it.
        HEAD would also succeed for an object that is archived, or whose data the store has lost."""
        span, digest = range(size if completely or size <= VERIFIED else 1), sha256()
        try:
            self._fetch(reference, size, lambda data, _: digest.update(data), span, Scope(scope))
            if len(span) == size and digest.digest() != reference.digest:
                raise self._broken(reference, 'its content does not match its name')
        except (MissingObject, BrokenData, Refused, BucketUnavailable):
            return False                # if the whole store fails, the upload reports that
        return True

    def upload(self, reference: Reference, file: IO[bytes], content: Content,
               scope: Scope | None = None) -> None:
        """Write the object, or replace a corrupt one.  `content` is the `measure` of `file`."""
        if content.digest != reference.digest:
            raise BrokenData('the file for %s has other content: its SHA-256 is %s'
                             % (self.url(reference.key), content.digest.hex()))
        self.put_file(reference.key, file, content.parts, scope)
        self._corrupt.discard(reference)
        self.counters['uploads'] += 1
        self.counters['bytes_uploaded'] += content.size

    def put_file(self, key: str, file: IO[bytes], parts: Sequence[Part | str],
                 scope: Scope | None = None, in_parts: bool = False) -> None:
        """Write any object.  Each part is one of `file`, or the key of an object to copy.
        `in_parts` makes a multipart upload even of a single one."""
        with SharedFile(file) as shared:
            if len(parts) == 1 and isinstance(parts[0], Part) and not in_parts:
                self._send('put_object', key, shared, parts[0], Scope(scope))
            else:
                self._upload_parts(key, shared, parts, Scope(scope))

    def _upload_parts(self, key: str, file: SharedFile, sources: Sequence[Part | str],
                      scope: Scope) -> None:
        id = self.begin_upload(key, scope).id

        def send(numbered: tuple[int, Part | str], scope: Scope) -> dict[str, Any]:
            number, part = numbered
            if isinstance(part, str):
                answer = self._s3.retry(self.url(key), lambda s3: s3.upload_part_copy(
                    **self._address(key), UploadId=id, PartNumber=number,
                    CopySource=self._address(part)), scope, is_copy=True)
                return {'PartNumber': number,
                        'ETag': _acknowledged(answer.get('CopyPartResult', {}))}
            return {'PartNumber': number, 'ETag': self._send(
                'upload_part', key, file, part, scope, UploadId=id, PartNumber=number)}

        def complete(s3: Any) -> None:
            with joining(sum(map(_max_size, sources))):
                _acknowledged(s3.complete_multipart_upload(
                    **self._address(key), UploadId=id, MultipartUpload={'Parts': parts}))
        try:
            parts = [*in_order(send, enumerate(sources, 1), PARTS_AT_ONCE, scope)]
            self._s3.retry(self.url(key), complete, scope, is_patient=True)
        except BaseException as error:
            if isinstance(error, Refused) and error.code == 'NoSuchUpload':
                if self.size(key) == sum(map(self._size_of, sources)):
                    return              # it was completed, and the first answer was lost
                raise BucketUnavailable('the upload of %s was aborted in the store'
                                        % self.url(key)) from error
            if not scope.is_inherited:
                with suppress(NEOStorageError):
                    Task(partial(self.abort, Unfinished(key, id, None))).done.wait(ABORT_WAIT)
            raise

    def _size_of(self, part: Part | str) -> int:
        return len(part.span) if isinstance(part, Part) else self.size(part) or 0

    def _send(self, method: str, key: str, file: SharedFile, part: Part, scope: Scope,
              **options: Any) -> str:
        """Send a part, and return its ETag.  MD5 is the one checksum that every store verifies."""
        def attempt(s3: Any) -> str:
            body = Body(file, part, scope)
            try:
                answer = getattr(s3, method)(
                    **self._address(key), **options, Body=body, ContentLength=len(part.span),
                    ContentMD5=b64encode(body.md5()).decode())
            except Exception as error:
                raise body.error or error from None
            return _acknowledged(answer)
        return self._s3.retry(self.url(key), attempt, scope)

    # -- reading blobs ----------------------------------------------------------------------------
    def read(self, reference: Reference) -> Iterator[bytes]:
        """Yield the content of a blob.  Raises MissingObject, or BrokenData after the last part."""
        size = self.size(reference.key)
        if size is None:
            raise MissingObject('%s does not exist' % self.url(reference.key))

        def fetch(span: range, scope: Scope) -> Sequence[bytes]:
            blocks: dict[int, bytes] = {}       # by offset
            self._fetch(reference, size, lambda data, at: blocks.update({at: data}), span, scope)
            return [*blocks.values()]
        digest, step = sha256(), 16 * BLOCK
        spans = (range(at, min(size, at + step)) for at in range(0, size, step))
        for blocks in in_order(fetch, spans, 3):
            for block in blocks:
                digest.update(block)
                yield block
        self._verify(reference, size, digest.digest())

    def download(self, reference: Reference, size: int, file: IO[bytes],
                 scope: Scope | None = None) -> None:
        """Write the verified content to an empty regular file that is also open for reading.
        Raises MissingObject, BrokenData, or OSError if the file cannot be written."""
        shared = SharedFile(file)
        fetch, spans = partial(self._fetch, reference, size, shared.write), ranges(size)

        def attempt() -> bytes:
            digest = sha256()
            for span in in_order(fetch, spans, PARTS_AT_ONCE, scope) if len(spans) > 1 else [
                    fetch(spans[0], Scope(scope))]:
                for block in shared.blocks(span):
                    digest.update(block)
            return digest.digest()
        with shared:
            digest = attempt()
            if digest != reference.digest:      # the object may have been damaged only on the way
                self.counters['retries'] += 1
                digest = attempt()
        self._verify(reference, size, digest)

    def _fetch(self, reference: Reference, size: int, write: Callable[[bytes, int], object],
               span: range, scope: Scope) -> range:
        def check(found: int | None, etag: str) -> None:
            if found not in (size, None):
                raise self._broken(reference, 'its size is not %d bytes' % size)
        try:
            self.fetch(reference.key, span, check, write, scope, size)
        except Refused as error:
            if error.code == 'InvalidRange':
                raise self._broken(reference, 'it is too short') from error
            raise
        return span

    def fetch(self, key: str, span: range, check: Callable[[int | None, str], None],
              write: Callable[[bytes, int], object], scope: Scope, size: int | None = None) -> None:
        """Pass a part of any object to `write(data, offset)`; `span` may exceed the object.  A
        retry continues where the connection broke.  `check` first gets the object's size and ETag
        from each answer.  `size` is the one that the caller expects."""
        offset = span.start

        def attempt(s3: Any) -> None:
            nonlocal offset
            wanted = 'bytes=%d-%d' % (offset, span.stop - 1)
            is_whole = (offset, span.stop) == (0, size)
            answer = s3.get_object(**self._address(key), **({} if is_whole else {'Range': wanted}))
            with closing(answer['Body']) as body:
                found = _object_size(answer)
                covers_all = is_whole or not offset and found is not None and found <= span.stop
                if not (covers_all or answer.get('ContentRange')):
                    raise BucketUnavailable('it has ignored the range of a request')
                check(found, answer.get('ETag', ''))
                stop = span.stop if found is None else min(span.stop, found)
                while data := body.read(BLOCK):
                    self.outages.answered()
                    scope.check()
                    if offset + len(data) > stop:
                        raise BucketUnavailable('it has sent more than was requested')
                    write(data, offset)
                    offset += len(data)
            if offset < stop:
                raise BucketUnavailable('it has sent less than was requested')
        self._get(key, attempt, scope)

    def _verify(self, reference: Reference, size: int, digest: bytes) -> None:
        if digest != reference.digest:
            raise self._broken(reference, 'its content does not match its name')
        self.counters['downloads'] += 1
        self.counters['bytes_downloaded'] += size

    def _broken(self, reference: Reference, reason: str) -> BrokenData:
        if len(self._corrupt) < PAGE:
            self._corrupt.add(reference)
        return BrokenData('%s is corrupt: %s. To repair it, %s'
                          % (self.url(reference.key), reason, REPAIR))


def _max_size(part: Part | str) -> int:
    return len(part.span) if isinstance(part, Part) else LARGEST_PART


def _object_size(answer: dict[str, Any]) -> int | None:
    """Return the size of the whole object, if the answer to a GET has it."""
    total = answer.get('ContentRange', '').partition('/')[2] or str(answer.get('ContentLength'))
    return int(total) if total.isdigit() else None


def _acknowledged(answer: dict[str, Any]) -> str:
    """Return the ETag of an upload.  S3 may send "200 OK" before it knows the outcome."""
    if 'ETag' not in answer:
        raise BucketUnavailable('its answer does not acknowledge the upload')
    return str(answer['ETag'])
