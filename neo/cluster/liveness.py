"""Who is there: peers that say nothing are asked for a sign of life, told, and given up."""
import logging
from typing import Any

from ..protocol import limits
from ..protocol.packets import Ping


def watch(node: Any) -> None:
    now = node.now
    # What this process did not hear while it stood still itself, nobody is blamed for.
    late = now - node.watched - limits.WATCH_INTERVAL
    node.watched = now
    node.set_timer('peers', now + limits.WATCH_INTERVAL)
    for peer in list(node.peers.values()):
        if late > 0:
            peer.heard = min(now, peer.heard + late)
        if not peer.identified and _is_mute(node, peer):
            node.drop(peer, 'it was not accepted' if peer.introduced else
                      'it did not identify itself')
        elif peer.identified or peer.introduced or peer.outgoing:
            _watch_peer(node, peer)


def _is_mute(node: Any, peer: Any) -> bool:
    """It is time that it said something, and it has not.  To let us wait for an acceptance
    is right, and so is to wait for ours."""
    if node.now - peer.since <= min(limits.IDENTIFY_TIMEOUT, node.patience(peer)):
        return False
    return peer.heard <= peer.since if peer.outgoing else not node.waits(peer)


def _watch_peer(node: Any, peer: Any) -> None:
    silence = node.now - peer.heard
    if silence < limits.PING_INTERVAL:
        return
    if not peer.pinged:
        peer.pinged = True
        node.ask(peer, Ping())
    if silence > node.patience(peer):
        node.drop(peer, 'no answer for %.0f s' % silence)
    elif silence >= limits.SILENCE_TOLD and not peer.silent:
        peer.silent = True
        node.log('%s has not answered for %.0f s: it is stopped, unreachable, or waiting for its'
                 ' disk', peer, silence, level=logging.WARNING)
        node.silent(peer)


def heard(node: Any, peer: Any) -> None:
    """There is a sign of life."""
    peer.heard, peer.pinged = node.now, False
    if peer.silent:
        peer.silent = False
        node.log('%s answers again', peer)
        node.heard_again(peer)
