"""The exceptions that the client and `neo/bucket` share.  Applications find them, with all others,
in `neo.client.exception`."""
from transaction.interfaces import TransientError
from ZODB.POSException import StorageError


class NEOStorageError(StorageError):
    """The base class of all NEO errors."""


class BucketUnavailable(NEOStorageError, TransientError):
    """The blob store is slow, throttles, is full or cannot be reached.  A retry may succeed."""


class BucketRefused(NEOStorageError):
    """The credentials are wrong or missing, the bucket does not exist, or boto3 is missing."""


class MissingObject(NEOStorageError):
    """The bucket has no object with that key."""


class BrokenData(NEOStorageError):
    """The data is corrupt: it does not match its checksum."""
