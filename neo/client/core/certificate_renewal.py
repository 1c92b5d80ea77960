"""Tells the primary whether this application's certificate was renewed."""
from typing import Any

from ...cluster.nodes.node import Peer, handles
from ...protocol.packets import DescribeCertificate
from ...protocol.types import NodeKind


@handles(DescribeCertificate, sender=NodeKind.MASTER)
def describe_certificate(client: Any, peer: Peer, packet: DescribeCertificate,
                         request_id: int) -> None:
    certificate = client.certificate_for(peer.address) if client.certificate_for else None
    client.answer(peer, request_id, DescribeCertificate.Answer(certificate))
