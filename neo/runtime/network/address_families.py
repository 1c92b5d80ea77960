"""Whether other machines can reach this one by IPv4 or by IPv6.  This is for Linux only."""
import fcntl
import socket
import struct
from contextlib import suppress
from ipaddress import ip_address

SIOCGIFADDR = 0x8915
GLOBAL_SCOPE = '00'             # in /proc/net/if_inet6; it includes private addresses


def has_ipv6() -> bool:
    with suppress(OSError), open('/proc/net/if_inet6') as addresses:
        return any(line.split()[3] == GLOBAL_SCOPE for line in addresses)
    return False


def has_only_ipv6() -> bool:
    return has_ipv6() and not _has_ipv4()


def _has_ipv4() -> bool:
    """A link-local address does not count: some platforms add one for outgoing connections."""
    with suppress(OSError), socket.socket(socket.AF_INET) as probe:
        for _, name in socket.if_nameindex():
            with suppress(OSError):     # this interface has no such address
                answer = fcntl.ioctl(probe, SIOCGIFADDR, struct.pack('40s', name.encode()))
                address = ip_address(answer[20:24])
                if not (address.is_loopback or address.is_link_local):
                    return True
        return False
    return True                         # unknown, so nothing changes
