"""What --check-config looks at beside the options themselves: all that can be seen without
changing anything."""
import os
import socket
from contextlib import ExitStack

from ...cluster.addresses import readable
from ...configuration import advertising
from ...configuration.options import MASTER, UsageError
from ...runtime.network.host_addresses import resolve
from ...runtime.network.listening import ListenError, listen
from ...runtime.security.tls import EVERYWHERE


def check_surroundings(options):
    """Lines with what is not wrong, and worth knowing; UsageError or ListenError."""
    remarks = []
    if options.logfile is not None:
        check_writable('--logfile', options.logfile)
    own = advertising.address_of(options) if options.advertise else None
    for master in options.masters:
        if master != own and (reason := why_unresolved(master)):
            raise UsageError('--masters: %s: %s' % (readable(master), reason))
    # A container may get its name only once it runs, or may never see it.
    if own is not None and (reason := why_unresolved(own)):
        remarks.append('the advertised name %s does not resolve here (%s)' % (own[0], reason))
    address = advertising.address_of(options)
    if options.daemon == MASTER and len(options.masters) > 1 and address not in options.masters:
        remarks.append('%s is not listed in --masters, so this master waits until `neoctl add'
                       ' master %s` has added it' % (readable(address), readable(address)))
    with ExitStack() as sockets:            # both are there at once: they may be the same
        for address in filter(None, (options.bind, options.http)):
            try:
                for one in listen(*address)[0]:
                    sockets.enter_context(one)
            except ListenError as error:
                if not error.in_use:
                    raise
                # Maybe by the very daemon whose configuration is about to change.
                remarks.append('%s is in use, possibly by this daemon' % readable(address))
    return remarks


def check_http(options):
    if options.http is not None and collide(options.bind, options.http):
        raise UsageError('--http: %s is already used by --bind' % readable(options.http))


def collide(one, other):
    """Do both of these addresses mean the same port of this machine?"""
    if one[1] != other[1] or not one[1]:
        return False
    try:
        hosts, others = [{sockaddr[0] for _, sockaddr in resolve(address, socket.AI_PASSIVE)}
                         for address in (one, other)]
    except (OSError, UnicodeError):
        return False                    # who listens there says so
    return not hosts.isdisjoint({*others, *EVERYWHERE}) or not others.isdisjoint(EVERYWHERE)


def check_writable(source, path):
    """May this file be appended to, or created?"""
    if os.path.isdir(path):
        raise UsageError('%s: %s is a directory' % (source, path))
    folder = os.path.dirname(path) or '.'
    if not os.path.isdir(folder):
        raise UsageError('%s: there is no directory %s' % (source, folder))
    if not os.access(path if os.path.exists(path) else folder, os.W_OK):
        raise UsageError('%s: no permission to write %s' % (source, path))


def why_unresolved(address):
    """Return why the host has no address, or None if it has one."""
    try:
        socket.getaddrinfo(*address, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as error:
        return getattr(error, 'strerror', None) or str(error)
