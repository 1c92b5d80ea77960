"""Addresses as people write them, and as the protocol has them: (host, port)."""
import re
from ipaddress import ip_address

MASTER_PORT = 10000
USUAL_CLUSTER = 'main'          # its name, where only the masters are given
_ADDRESS = re.compile(r'(?:\[(?P<v6>[0-9A-Fa-f:.]+(?:%\w+)?)\]|(?P<host>[^\s:\[\]/@"\'#;]+))'
                      r'(?::(?P<port>[0-9]{1,5}))?')
# A name that ends with a number is a mistyped address.
_NAME = re.compile(r'(?:[\w-]{1,63}\.)*(?!\d+\.?$)[\w-]{1,63}\.?')


def parse(text, default_port=None):
    """`HOST:PORT`, `[IPv6]:PORT` to (host, port).  Without a port it has `default_port`; ValueError
    says what is wrong."""
    match = _ADDRESS.fullmatch(text)
    if not match:
        raise ValueError('%r is not an address: HOST:PORT or [IPv6]:PORT is expected' % text)
    host = match['v6'] or match['host']
    if match['port'] is None and host.strip('0').isdigit():     # the system takes it for an IPv4
        raise ValueError('%r has no host: write 127.0.0.1:%s for a port of this machine'
                         % (text, text))
    port = default_port if match['port'] is None else int(match['port'])
    if port is None:
        raise ValueError('the address %r has no port' % text)
    if port > 65535:
        raise ValueError('the port of %r is above 65535' % text)
    if len(host) > 255:
        raise ValueError('the host name of %.40r… is longer than 255' % text)
    return host, port


def parse_list(text, default_port=None):
    """Addresses separated by spaces or commas.  Without `default_port`, each needs a port."""
    addresses = [parse(part, default_port) for part in text.replace(',', ' ').split()]
    if not addresses:
        raise ValueError('no address is given')
    if len(set(addresses)) < len(addresses):
        raise ValueError('an address is given twice in %r' % text)
    return addresses


def parse_masters(text: str) -> list[tuple[str, int]]:
    """Parse a list of masters, in which the usual port is optional.  Raises ValueError."""
    masters: list[tuple[str, int]] = parse_list(text, MASTER_PORT)
    for host, port in parse_list(text, -1):
        if port < 0:                    # such as 10.0.0.1.10000, where the colon is mistyped
            _check_host(host)
    return masters


def with_master_port(text: str) -> str:
    """Return the list of masters with the usual port wherever it has none.  Raises ValueError."""
    return ' '.join(map(readable, parse_masters(text)))


def readable(address):
    host, port = address
    return '%s:%d' % ('[%s]' % host if ':' in host else host, port)


def is_wildcard(host: str) -> bool:
    """Return whether this host stands for all addresses of a machine, such as 0.0.0.0 or ::."""
    return not host.lower().removeprefix('::ffff:').strip('0.:')


def is_address(host: str) -> bool:
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def is_loopback(host: str) -> bool:
    """Return whether this name or address means "this machine" on every machine."""
    try:
        return ip_address(host).is_loopback
    except ValueError:
        return host == 'localhost'


def advertisable(text: str) -> str:
    """Return `HOST[:PORT]` unchanged, or raise ValueError if no other node could connect to it.  A
    name need not resolve yet.  An empty text means that the address is not set."""
    if not text:
        return text
    host, port = parse(text, -1)
    if is_wildcard(host):
        raise ValueError('nobody can connect to %s: give the name or address by which others reach'
                         ' this node' % host)
    if not port:
        raise ValueError('nobody can connect to port 0: omit the port to advertise the bound one')
    _check_host(host)
    return text


def _check_host(host: str) -> None:
    if not is_address(host) and not _NAME.fullmatch(host):
        raise ValueError('%r is neither a host name nor an IP address' % host)
