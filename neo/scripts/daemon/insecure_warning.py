"""When a daemon warns that anyone can connect to it (docs/security.md)."""
from argparse import Namespace

from ...cluster.addresses import is_wildcard, readable
from ...configuration import advertising
from ...runtime.security.tls import ONLY


def exposed(options: Namespace) -> str | None:
    """A warning if who needs no certificate can connect from elsewhere, or None."""
    if options.insecure or options.secret_file is not None or (
            options.ca is not None and options.tls in (None, ONLY)):
        return None
    if advertising.is_private(options):
        return None
    where = options.bind if is_wildcard(options.bind[0]) else advertising.address_of(options)
    how = ('Set ca, cert and key, or secret-file' if options.ca is None else
           'Once all nodes and clients connect with TLS, remove `tls = %s`' % options.tls)
    return ('anyone can connect to %s without a certificate, and read and change all data. %s. If'
            ' only trusted machines can reach this node, set `insecure = yes`'
            % (readable(where).removesuffix(':0'), how))
