"""Keeps the C library from holding on to the memory that the processes of a neoserver, and its
restore, have freed.  Only glibc has these functions."""
import ctypes
import ssl
from contextlib import suppress

M_ARENA_MAX = -8
RELEASE_EVERY = 10.0            # seconds


def use_one_arena() -> None:
    """Each thread would otherwise keep its own peak.  Call this before the first thread starts."""
    with suppress(AttributeError):
        ctypes.CDLL(None).mallopt(M_ARENA_MAX, 1)


def release_free_memory() -> None:
    with suppress(AttributeError):
        ctypes.CDLL(None).malloc_trim(0)


def prepare_to_fork() -> None:
    """The first context makes OpenSSL build 2 MB of tables, which the children can share."""
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    release_free_memory()
