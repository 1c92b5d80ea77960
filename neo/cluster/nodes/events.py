"""What happens to a node, and what a node wants done (docs/architecture.md, "A node").

A connection is a number, given by what drives the node.
"""


def _slots(name, *fields, doc, optional=()):
    """A tiny class: these are made by the thousand, and are only ever taken apart.  The last ones
    of its fields, those that are `optional`, are None unless they are given."""
    arguments = ', '.join(f + '=None' * (f in optional) for f in fields)
    body = '\n    '.join('self.%s = %s' % (f, f) for f in fields) or 'pass'
    scope = {}
    exec('def __init__(self, %s):\n    %s' % (arguments, body), scope)
    return type(name, (), {
        '__slots__': fields, '__doc__': doc, '__init__': scope['__init__'], '__module__': __name__,
        '__repr__': lambda self: '%s(%s)' % (
            name, ', '.join(repr(getattr(self, f)) for f in fields))})


# -- events ---------------------------------------------------------------------------------
Accepted = _slots('Accepted', 'connection', 'address', optional=['address'],
                  doc='Somebody has connected, from this (host, port).')
Connected = _slots('Connected', 'connection', 'address', 'local', optional=['local'],
                   doc='What `Connect` asked for; `local`: the other side is on this machine.')
ConnectFailed = _slots('ConnectFailed', 'address', 'reason', doc='What `Connect` asked for.')
Received = _slots('Received', 'connection', 'packet', 'request_id', doc='A whole packet.')
Closed = _slots('Closed', 'connection', 'reason', 'mismatch', optional=['mismatch'], doc="""The
connection is gone, by the other side or by the network; not after an own `Close`.  With `mismatch`
both sides are there, and speak otherwise: no packets, or with other certificates or secrets.""")
Speaks = _slots('Speaks', 'connection', 'version', doc="""The other side speaks an earlier version
of the protocol than this one: told before its first packet.""")
Certified = _slots('Certified', 'connection', 'role', 'certificate', 'certificate_id',
                   'has_old_handshake',
                   optional=['certificate', 'certificate_id', 'has_old_handshake'],
                   doc="""The other side has shown a Certificate, or a secret, with this role
(neo/cluster/nodes/roles.py): told before its first packet.""")
Progress = _slots('Progress', 'connection', doc="""Bytes have come, or gone where some had to wait,
and no whole packet: a sign of life while something long is on its way.""")
TimerFired = _slots('TimerFired', 'name', doc='A timer that was set has come; it is unset now.')
Slice = _slots('Slice', 'amount', doc="""Time for about so many units of background work: nothing
else is there to be done, or it has waited for its share.""")
WorkerReported = _slots('WorkerReported', 'key', 'report', doc="""The worker of an admin node has
reported progress, or its end, in the run with this key.""")

# -- effects --------------------------------------------------------------------------------
Send = _slots('Send', 'connection', 'packet', 'request_id', doc='Nothing happens if it is gone.')
Broadcast = _slots('Broadcast', 'connections', 'shared', doc="""Send these Shared packets on each of
the connections, whose peers all know them.""")
Connect = _slots('Connect', 'address', doc='`(host, port)`; gives Connected or ConnectFailed.')
Resolve = _slots('Resolve', 'addresses', doc="""Look up these hosts now, in case the name server
fails before they are needed.  Gives no event.""")
Close = _slots('Close', 'connection', doc='After all that was sent on it before.')
Recheck = _slots('Recheck', 'connection', 'address', doc="""Gives Closed if `address`, to which the
connection was made, now leads elsewhere.""")
Raise = _slots('Raise', 'connection', 'limit', doc='Accept frames up to `limit` bytes from now on.')
Later = _slots('Later', 'event', doc='Have this event come in the next turn that has time for it.')
SetTimer = _slots('SetTimer', 'name', 'at', doc='One per name; at=None unsets it.')
Log = _slots('Log', 'level', 'message', doc='For people; `level` as in logging.')
Publish = _slots('Publish', 'change', doc='Give this event to each reader of a storage, in order.')
RunWorker = _slots('RunWorker', 'job', doc="""Kill the worker of an admin node, and start one for
this Collect unless it is None.""")
RunSweeper = _slots('RunSweeper', 'job', doc='The same for the worker of a Sweep.')
Exit = _slots('Exit', 'status', 'message', doc='Leave, after all effects before; 0 is success.')


class Shared:
    """A packet for many peers.  The driver keeps its `frames` here, by protocol version."""

    __slots__ = 'packet', 'frames'

    def __init__(self, packet):
        self.packet = packet
        self.frames = {}


class Batch:
    """What a turn has led to.  With `commit`, the engine must be committed before the effects."""

    __slots__ = 'commit', 'effects'

    def __init__(self):
        self.commit = False
        self.effects = []
