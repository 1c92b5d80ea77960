"""Why a connection is closed, or a packet not sent."""


class ProtocolError(Exception):
    """The peer violated the protocol; its connection is closed with this reason."""


class VersionMismatch(ProtocolError):
    pass


class ObsoletePeer(VersionMismatch):
    """The peer runs a release whose protocol was dropped."""


class TooLarge(ProtocolError):
    """A packet exceeds the frame size limit, and is not sent."""
