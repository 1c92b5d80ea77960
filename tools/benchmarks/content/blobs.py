"""Uploads and cold downloads of blobs, with what they cost."""
from ..peers import Peer
from ..workloads import Scale, Workload
from .meter import Meter, transfer_titles


def transfers(mebibytes: int, count: int) -> Workload:
    """Return a workload with `count` blobs in a full round, one per transaction."""
    size = mebibytes << 20

    def run(peer: Peer, scale: Scale) -> list[float]:
        number = scale(count)
        total = number * size
        peer.ask('write_blobs', 1 << 20, 1)     # imports and the start of readers are not measured
        peer.ask('read_blobs', 1 << 20, 1)
        with Meter(peer) as upload:
            sent = peer.ask('write_blobs', size, number)
        with Meter(peer) as download:
            received = peer.ask('read_blobs', size, number)
        written = upload.written / total
        return [*upload.transfer(total, *sent), written, *download.transfer(total, *received)]

    title = 'upload of %d MiB' % mebibytes
    return Workload(run, 1, *transfer_titles(title),
                    (title + ': written per byte and copy', 'bytes'),
                    *transfer_titles('cold download of %d MiB' % mebibytes))
