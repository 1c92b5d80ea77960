"""A node that other machines can reach needs credentials (docs/security.md)."""
from typing import Any

from ..cluster.addresses import is_wildcard, readable
from . import advertising
from .conf_syntax import UsageError

EXPOSED = ('anyone who reaches %s could read and change all data. Set NEO_SECRET_FILE or'
           ' `secret-file` to a file with a secret, such as the output of `openssl rand -hex 16`,'
           ' for all nodes and applications, or use TLS. If all who can reach it are trusted, set'
           ' NEO_INSECURE=yes or `insecure = yes`')


def check(options: Any) -> None:
    """Raise UsageError if the daemon with these options would admit strangers, or ListenError if
    that is unknown because its address does not resolve."""
    has_credentials = options.ca is not None or options.secret_file is not None
    if has_credentials or options.insecure or advertising.is_private(options):
        return
    if is_wildcard(options.bind[0]):
        address = options.bind
    else:
        address = advertising.address_of(options)
    raise UsageError(EXPOSED % readable(address).removesuffix(':0'))
