"""What the sections and keys of other storages mean for NEO.  Unlisted ones are refused."""
from contextlib import suppress
from fnmatch import fnmatch

from ZConfig.datatypes import asBoolean

DATABASES = 'filestorage', 'zeoclient', 'clientstorage', 'relstorage', 'pgjsonb', 'neostorage'
# These stay around NEO, except <blobstorage>: the cluster has the blobs.
WRAPPERS = 'blobstorage', 'demostorage', 'before', 'zlibstorage', 'encryptingstorage'
KEPT = '''read-only read-only-fallback pack-gc cache-size blob-cache-size client var wait
    wait-timeout server-sync compress logfile retry-after-vote slow-after read-ahead
    retry-reservation topology'''.split()
# Generators write these defaults, which must not override the settings of storage.conf.
DEFAULTS = {'read-only': False, 'read-only-fallback': False, 'server-sync': False, 'wait': True,
            'pack-gc': True, 'create': False, 'pack-prepack-only': False}
# These locate or tune the previous database.
OBSOLETE = '''path name server storage username password realm dsn master-nodes ca cert key
    secret-file other-* blob-* shared-blob-dir s3-* cache-* drop-cache-rather-verify client-label
    *-disconnect-poll poll-interval pool-* commit-lock-* *replica-* revert-when-stale create-schema
    keep-history history-preserving pack-keep-old pack-skip-prepack pack-batch-timeout
    pack-commit-busy-delay'''.split()


def translate(kind: str, keys: dict[str, str]) -> dict[str, str]:
    """Return the keys of <NEOStorage> that mean the same as a section's, or raise ValueError."""
    if kind not in DATABASES:
        raise ValueError('NEO cannot take the place of this <%s>: configure the storage by hand'
                         ' (docs/applications.md)' % kind)
    kept = {}
    for key, value in keys.items():
        with suppress(ValueError):
            if kind != 'neostorage' and asBoolean(value) == DEFAULTS.get(key):
                continue
        if key in KEPT:
            kept[key] = value
        elif key == 'cache-local-mb':
            kept['cache-size'] = value + ' MB'
        elif not any(fnmatch(key.replace('_', '-'), pattern) for pattern in OBSOLETE):
            raise ValueError('NEO cannot carry over `%s` in <%s>: remove that line if the site can'
                             ' do without it' % (key, kind))
    return kept
