"""Where a cluster keeps its blobs (docs/blobs-in-s3.md)."""
import re

from ...protocol.limits import EARLIER_ROUNDS, MAX_NAME, KiB, MiB
from ...protocol.types import BlobSettings, Bucket, BucketRound, Policies

CLUSTER, SCHEME = 'cluster', 's3://'
NAME = re.compile(r'[A-Za-z0-9][A-Za-z0-9._-]{1,253}[A-Za-z0-9]')
SEGMENT = re.compile(r'(?!\.\.?$)[A-Za-z0-9._=-]+')     # no store or tool treats these specially
ENDPOINT = re.compile(r'https?://([A-Za-z0-9._-]+|\[[0-9A-Fa-f:.]+\])(:(?P<port>[0-9]{1,5}))?'
                      r'(/[A-Za-z0-9._~-]+)*')
UNITS = {'GB': 1024 * MiB, 'MB': MiB, 'KB': KiB, '': 1}
LARGEST = 1024 * UNITS['GB']    # of `above`
BY_OPERATOR = '`neoctl blobs suspend`'      # a reason for a suspension, as the table stores it
FORGOTTEN = 0                   # instead of the id of a bucket's last round: it is gone for good
NO_CREDENTIALS = ('a URL must not contain credentials, because the cluster would keep them: use'
                  ' AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or ~/.aws/credentials')


def parse_url(text: str) -> tuple[str, str]:
    """Return the bucket name and the prefix of `s3://BUCKET/PREFIX`, or raise ValueError."""
    if '@' in text:
        raise ValueError(NO_CREDENTIALS)
    if not text.startswith(SCHEME):
        raise ValueError('use s3://BUCKET/PREFIX, or `%s`' % CLUSTER)
    name, _, prefix = text.removeprefix(SCHEME).removesuffix('/').partition('/')
    if not NAME.fullmatch(name):
        raise ValueError('a bucket name has 3 or more letters, digits, dots and hyphens. Give the'
                         ' address of the store with --endpoint')
    if not prefix:
        raise ValueError('the URL needs a prefix for this cluster alone, such as %s%s/main'
                         % (SCHEME, name))
    if len(prefix) > MAX_NAME or not all(map(SEGMENT.fullmatch, prefix.split('/'))):
        raise ValueError('a prefix has up to %d letters, digits and `._=-`, with single slashes'
                         ' between them' % MAX_NAME)
    return name, prefix


def parse_endpoint(text: str) -> str:
    """Return the URL of a store without a final slash, or raise ValueError."""
    if '@' in text:
        raise ValueError(NO_CREDENTIALS)
    found = ENDPOINT.fullmatch(text.removesuffix('/'))
    if not found or len(text) > MAX_NAME or not 0 < int(found['port'] or 1) < 65536:
        raise ValueError('use a URL such as https://s3.example.com or http://10.0.0.5:8333')
    return found[0]


def parse_size(text: str) -> int:
    """Return the bytes of a size such as `256KB`, or raise ValueError."""
    found = re.fullmatch(r'([0-9]{1,13}) ?(?:([KMG])I?B|B?)', text.upper())
    size = found and int(found[1]) * UNITS[found[2] + 'B' if found[2] else '']
    if size is None or size > LARGEST:
        raise ValueError('%r is not a size from 0 to %s, such as 256KB'
                         % (text, exact_size(LARGEST)))
    return size


def exact_size(size: int) -> str:
    """Format a size as `parse_size` reads it."""
    return next('%d%s' % (size // factor, unit) for unit, factor in UNITS.items()
                if not size % factor) if size else '0'


def url_of(bucket: Bucket) -> str:
    return '%s%s/%s' % (SCHEME, bucket.name, bucket.prefix)


def location_of(bucket: Bucket) -> str:
    """Return the URL, with the endpoint if one is set."""
    return url_of(bucket) + (bucket.endpoint and ' at ' + bucket.endpoint)


def arguments_of(bucket: Bucket) -> str:
    """Return the location as commands take it."""
    return url_of(bucket) + (bucket.endpoint and ' --endpoint ' + bucket.endpoint)


def distinct_url(settings: BlobSettings, bucket: Bucket) -> str:
    """Return the URL, with --endpoint if the cluster has the same URL in another store."""
    urls = [url_of(other) for other in settings.buckets]
    return arguments_of(bucket) if urls.count(url_of(bucket)) > 1 else url_of(bucket)


def bucket_of(settings: BlobSettings, id: bytes | None) -> Bucket | None:
    return next((bucket for bucket in settings.buckets if bucket.id == id), None)


def rounds_of(settings: BlobSettings, id: bytes) -> tuple[int, ...]:
    """Return the last committed rounds of deletion in this bucket, the newest first."""
    return next(((round.id, *round.earlier) for round in settings.rounds if round.bucket == id), ())


def with_round(settings: BlobSettings, id: bytes, round: int) -> BlobSettings:
    """Return the settings with a new last round for this bucket, or with FORGOTTEN."""
    others = [other for other in settings.rounds if other.bucket != id]
    earlier = tuple([known for known in rounds_of(settings, id) if known != FORGOTTEN])
    return settings._replace(rounds=(*others, BucketRound(id, round, earlier[:EARLIER_ROUNDS])))


def is_forgotten(settings: BlobSettings, id: bytes) -> bool:
    """Return whether an operator has declared this bucket gone for good.  A stored table may
    still have the mark on the current bucket."""
    return id != settings.current and rounds_of(settings, id)[:1] == (FORGOTTEN,)


def forgotten_buckets(settings: BlobSettings) -> tuple[Bucket, ...]:
    return tuple([bucket for bucket in settings.buckets if is_forgotten(settings, bucket.id)])


def live_buckets(settings: BlobSettings) -> tuple[Bucket, ...]:
    """Return the buckets that are not forgotten.  Only these are ever contacted."""
    return tuple([bucket for bucket in settings.buckets if not is_forgotten(settings, bucket.id)])


def forget_advice(bucket: Bucket) -> str:
    return 'If it is gone for good, run `neoctl blobs forget %s`' % arguments_of(bucket)


def undo_advice(bucket: Bucket) -> str:
    return 'If it comes back, run `neoctl blobs forget %s --undo`' % arguments_of(bucket)


def store_text(settings: BlobSettings) -> str:
    """Say where new blobs go."""
    bucket = bucket_of(settings, settings.current)
    return 'new blobs stay in the cluster' if bucket is None else (
        'new blobs above %s go to %s' % (exact_size(settings.above), location_of(bucket)))


def copy_notice(source: Policies | None, destination: Policies | None, name: str,
                is_staging: bool) -> str | None:
    """Return a warning if a copy would put blobs into the cluster `name` that its source keeps in a
    bucket."""
    bucket = source and bucket_of(source.blobs, source.blobs.current)
    if not bucket or destination is None or destination.blobs.current is not None:
        return None
    text = ('the source keeps its blobs in %s, but %s has no bucket, so its storages need room for'
            ' all of them' % (url_of(bucket), name))
    if is_staging:                      # that is usual there, and a server may be filling itself
        return text
    return text + ('. If this is a restore drill, let it continue. Otherwise, to keep them in a'
                   ' bucket, stop this command and run `neoctl set blob-store URL` first')


def overlap(one: Bucket, other: Bucket) -> bool:
    """Return whether the prefixes are the same, or one contains the other."""
    short, long = sorted([one.prefix + '/', other.prefix + '/'], key=len)
    return (one.name, one.endpoint) == (other.name, other.endpoint) and long.startswith(short)


def why_invalid(settings: BlobSettings) -> str | None:
    """Return what is wrong with settings that a peer has sent, or None."""
    for index, bucket in enumerate(settings.buckets):
        try:
            if (parse_url(url_of(bucket)) != (bucket.name, bucket.prefix)
                    or bucket.endpoint and parse_endpoint(bucket.endpoint) != bucket.endpoint):
                return 'the location of a bucket is not valid'
        except ValueError as error:
            return str(error)
        for other in settings.buckets[:index]:
            if other.id == bucket.id or overlap(other, bucket):
                return '%s overlaps %s, which this cluster uses' % (url_of(bucket), url_of(other))
    if settings.current is not None and bucket_of(settings, settings.current) is None:
        return 'the current bucket is not listed'
    if settings.above > LARGEST:
        return 'the threshold is above %s' % exact_size(LARGEST)
    return None


def pin_of(cluster_id: bytes) -> str:
    """Return the name of a cluster's pin."""
    return 'cluster-' + cluster_id[:8].hex()


def suspend_deletion(policies: Policies, reason: str) -> Policies:
    """Return the policies with deletion suspended, if there is a bucket."""
    blobs = policies.blobs
    return policies._replace(blobs=with_suspension(blobs, reason)) if blobs.buckets else policies


def with_suspension(settings: BlobSettings, reason: str) -> BlobSettings:
    """Record an operator's suspension beside the last other one: `neoctl resume` must leave it."""
    other = settings.suspended if reason == BY_OPERATOR else reason
    if other.endswith(BY_OPERATOR):
        return settings
    if other and (reason == BY_OPERATOR or is_by_operator(settings)):
        reason = ('%s and %s' % (other, BY_OPERATOR))[-MAX_NAME:]
    return settings._replace(suspended=reason)


def is_by_operator(settings: BlobSettings) -> bool:
    return settings.suspended.endswith(BY_OPERATOR)


def suspension_text(settings: BlobSettings) -> str:
    if is_by_operator(settings):
        return 'deletion is suspended since %s, until `neoctl blobs resume`' % settings.suspended
    return 'deletion is suspended since %s, until `neoctl resume`' % settings.suspended


def not_owned_text(url: str, owner: str) -> str:
    return ('owned by %s, so this cluster deletes nothing. If it replaces that cluster for'
            ' good, run `neoctl set blob-store %s --take-over`' % (owner, url))
