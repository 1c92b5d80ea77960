"""The address that a daemon gives to others: that of --advertise, or else that of --bind.

The daemon never binds, resolves or connects to an advertised address.  It may belong to a router,
may not exist yet, and may be unreachable from here.
"""
import socket
from argparse import Namespace

from ..cluster.addresses import is_loopback, is_wildcard, parse, readable
from ..runtime.network.host_addresses import Address, resolve
from ..runtime.network.listening import cannot_listen
from .options import ADMIN, UsageError


def complete(options: Namespace) -> None:
    """Make --bind agree with --advertise, or raise UsageError."""
    if not options.advertise:
        return
    if 'bind' not in options.given and options.daemon != ADMIN:
        raise UsageError('--advertise needs --bind: give the address to listen on, such as 0.0.0.0')
    if not options.bind[1]:             # nothing could forward a fixed port to a random one
        options.bind = options.bind[0], address_of(options)[1]


def address_of(options: Namespace, bound: Address | None = None) -> Address:
    """Return the address of this node for others.  `bound` has the port that was picked."""
    host, port = bound or options.bind
    return parse(options.advertise, port) if options.advertise else (host, port)


def check_reachable(options: Namespace) -> None:
    """Raise UsageError if this storage has no address that others could connect to."""
    if not options.advertise and is_wildcard(options.bind[0]):
        raise UsageError('--bind: clients cannot connect to %s: give an address of this machine, or'
                         ' add --advertise with the name or address by which others reach this node'
                         % options.bind[0])
    if options.advertise and address_of(options) in options.masters:
        raise UsageError('--advertise: %s is the address of a master: give this storage a port of'
                         ' its own' % readable(address_of(options)))


def check_listed(options: Namespace) -> None:
    """Raise UsageError unless this master finds itself in --masters."""
    own = address_of(options)
    if own not in options.masters:
        raise UsageError('--%s: %s is not listed in --masters, %s%s' % (
            'advertise' if options.advertise else 'bind', readable(own),
            ' '.join(map(readable, options.masters)),
            '' if options.advertise else ': if one of these leads here, give it with --advertise'))


def certified_host(options: Namespace) -> str:
    """Return the host that those who connect expect in the certificate of this node."""
    is_local_admin = options.daemon == ADMIN and is_private(options)
    return str(options.bind[0] if is_local_admin else address_of(options)[0])


def is_private(options: Namespace) -> bool:
    """Return whether only this machine can connect to the node.  Raise ListenError if --bind does
    not resolve: a moment later, it might resolve to any address.

    A master or storage that listens on the loopback interface and advertises another address is
    behind a forwarder.  An admin node may merely share `advertise` with the other nodes.
    """
    try:
        bound = [sockaddr[0] for _, sockaddr in resolve(options.bind, socket.AI_PASSIVE)]
    except (OSError, UnicodeError) as error:
        raise cannot_listen(options.bind, error) from None
    if options.advertise and options.daemon != ADMIN:
        bound.append(address_of(options)[0])
    return all(map(is_loopback, bound))
