"""Protocol version negotiation: two nodes use the highest version that both support."""
from struct import Struct

from .errors import ObsoletePeer, ProtocolError, VersionMismatch
from .wording import setting, several_settings

MAGIC = b'NEO\x8a'                              # not text, and not the start of a TLS record
HELLO = b'NEO\x8b'  # sent by a peer with a secret: neo/runtime/security/greeting.py
READ = b'NEO\x8c'   # sent first, before any handshake, on a read connection over TCP
# The protocol version of each release.  Packets and fields say `since` which one they exist.
NEO_2_9, NEO_3_0 = 10, 11
RELEASE_NAMES = {NEO_2_9: '2.9', NEO_3_0: '3.0'}
VERSIONS = OLDEST, PRESENT = NEO_2_9, NEO_3_0   # the lowest and the highest that this code speaks
OLDER = range(OLDEST, PRESENT)
# The listening side announces the dropped versions too, or such a peer would hang up without
# reading why it is refused.  The connecting side must not: an old node would accept it.
LISTENING = 1, PRESENT
# Both sides show this, so it must not say which of them is the older one.
OBSOLETE = ('NEO 3.0 cannot work with a release older than 2.9: upgrade all nodes, applications and'
            ' tools to 2.9 first (see UPGRADE)')

_preamble = Struct('>4sHH')
PREAMBLE_SIZE = _preamble.size


def preamble(versions: tuple[int, int] = VERSIONS) -> bytes:
    """Return the bytes that each side sends first."""
    return _preamble.pack(MAGIC, *versions)


def is_tls(beginning: bytes) -> bool:
    return beginning[:1] in (b'\x16', b'\x15')


def foreign(beginning: bytes) -> ProtocolError:
    if is_tls(beginning):
        return ProtocolError('the other side uses TLS, but this side does not: set %s, and remove'
                             ' %s' % (several_settings('ca', 'cert', 'key'),
                                      setting('tls', 'accept')))
    if beginning == HELLO:
        return ProtocolError('the other side uses a secret, but this node has none')
    if beginning.startswith(b'HTTP'):
        return ProtocolError('this is a web server, such as the status page of an admin node')
    return ProtocolError('this is not the NEO protocol (the data starts with %r)' % beginning)


def agree(data: bytes, versions: tuple[int, int] = VERSIONS) -> int:
    """Return the version to use with a peer whose preamble is `data` (8 bytes)."""
    magic, lowest, highest = _preamble.unpack(data)
    if magic != MAGIC:
        raise foreign(magic)
    version = min(highest, versions[1])
    if version < max(lowest, versions[0]):
        if 0 < highest < OLDEST:
            raise ObsoletePeer(OBSOLETE)
        raise VersionMismatch('the peer speaks protocol versions %d to %d, this node %d to %d'
                              % (lowest, highest, *versions))
    return version
