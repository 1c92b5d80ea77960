"""The only place that interprets the wording of messages: NEO 2.0 and 2.1 send no codes for these.

Nodes of those releases also parse these phrases in the messages that they receive, so NEO 2.2 keeps
sending them beside the codes.  Remove this module together with support for NEO 2.1.
"""
from ...protocol.types import DiskShortage


def disk_shortage(condition: str) -> DiskShortage | None:
    """Derive `NodeInfo.disk`, which is lost if the storage or the primary runs an older release."""
    for part in condition.split('; '):
        if part.startswith(('disk full', 'disk nearly full')):
            return DiskShortage(part.startswith('disk full'), part)
    return None


def awaits_start(reason: str) -> bool:
    """Derive `ClusterStateChanged.awaits_start`."""
    return '`neoctl start`' in reason


def is_unsupported(refusal: str) -> bool:
    """Return whether this refusal by an admin node stands for `ErrorCode.VERSION`."""
    return 'runs an older release, without this command' in refusal
