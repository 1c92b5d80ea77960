"""Heartbeats: a silent peer is pinged, then logged, then disconnected."""
import logging
from typing import Protocol

from ...protocol import limits
from ...protocol.packets import Ping
from . import events
from .peer import Peer


class Watcher(Protocol):
    """What heartbeats need of a node."""

    now: float
    watched: float
    peers: dict[int, Peer]
    batch: events.Batch

    def set_timer(self, name: str, at: float) -> None: ...
    def next_tick(self, interval: float) -> float: ...
    def log(self, message: str, *args: object, level: int = ...) -> None: ...
    def ask(self, peer: Peer, packet: Ping) -> object: ...
    def drop(self, peer: Peer, reason: str) -> None: ...
    def patience(self, peer: Peer) -> float: ...
    def waits(self, peer: Peer) -> bool: ...
    def silent(self, peer: Peer) -> None: ...
    def heard_again(self, peer: Peer) -> None: ...


def watch(node: Watcher) -> None:
    now = node.now
    # Peers are not blamed for the time during which this process itself was stalled.
    late = now - node.watched - limits.WATCH_INTERVAL
    node.watched = now
    node.set_timer('peers', node.next_tick(limits.WATCH_INTERVAL))
    for peer in list(node.peers.values()):
        if late > 0:
            peer.heard = min(now, peer.heard + late)
        if not peer.identified and _is_mute(node, peer):
            node.drop(peer, 'it was not accepted' if peer.introduced else
                      'it did not identify itself')
        elif peer.identified or peer.introduced or peer.outgoing:
            _watch_peer(node, peer)


def _is_mute(node: Watcher, peer: Peer) -> bool:
    """Return whether the handshake has timed out.  Waiting for acceptance, by either side, is fine.
    """
    if node.now - peer.since <= min(limits.IDENTIFY_TIMEOUT, node.patience(peer)):
        return False
    return peer.heard <= peer.since if peer.outgoing else not node.waits(peer)


def _watch_peer(node: Watcher, peer: Peer) -> None:
    silence = node.now - peer.heard
    stalled = silence if peer.identified else node.now - peer.since
    if peer.outgoing and stalled >= limits.RECHECK_AFTER:
        node.batch.effects.append(events.Recheck(peer.connection, peer.address))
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


def heard(node: Watcher, peer: Peer) -> None:
    peer.heard, peer.pinged = node.now, False
    if peer.silent:
        peer.silent = False
        node.log('%s answers again', peer)
        node.heard_again(peer)
