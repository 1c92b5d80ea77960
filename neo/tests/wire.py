"""Carries packets between hosts: see network.py.

    wire DEVICE…

Each is a file descriptor.  A line of the input describes the network from then on, and is
acknowledged by another line: between which devices packets are lost, and the Plug of each.
"""
import json
import os
import random
import select
import socket
import sys

PACKET = 1 << 16
PACKETS_PER_TURN = 64
# Offsets in the headers of IPv4 and TCP.
PROTOCOL, CHECKSUM, SOURCE, DESTINATION = 9, 10, 12, 16
SOURCE_PORT, DESTINATION_PORT, TCP_CHECKSUM = 0, 2, 16


class Plug:
    """How a host is attached.  If the address that others see is not its own, its packets are
    translated as by a router with NAT; `ports` are pairs of a published and a bound port."""

    def __init__(self, public, private, ports):
        self.public, self._private = socket.inet_aton(public), socket.inet_aton(private)
        self._inward = {bound: None for _, bound in ports} | dict(ports)
        self._outward = {bound: published for published, bound in ports}

    def sent(self, packet):
        return self._translate(packet, SOURCE, self.public, SOURCE_PORT, self._outward)

    def received(self, packet):
        return self._translate(packet, DESTINATION, self._private, DESTINATION_PORT, self._inward)

    def _translate(self, packet, address_at, address, port_at, ports):
        """Return the packet with this address and the corresponding port, or None if it is lost."""
        if self.public == self._private:
            return packet
        if packet is None or packet[PROTOCOL] != socket.IPPROTO_TCP:
            return None
        packet, tcp = bytearray(packet), 4 * (packet[0] & 15)
        port = int.from_bytes(packet[tcp + port_at:tcp + port_at + 2])
        port = ports.get(port, port)
        if port is None:
            return None
        replace(packet, address_at, address, CHECKSUM, tcp + TCP_CHECKSUM)
        replace(packet, tcp + port_at, port.to_bytes(2), tcp + TCP_CHECKSUM)
        return packet


def replace(packet, start, new, *checksums):
    """Overwrite a field, and update the checksums that cover it (RFC 1624)."""
    field = slice(start, start + len(new))
    change = int.from_bytes(packet[field]) - int.from_bytes(new)
    packet[field] = new
    for at in checksums:
        packet[at:at + 2] = ((int.from_bytes(packet[at:at + 2]) + change) % 0xffff).to_bytes(2)


def packets(device):
    """What its host has sent."""
    for _ in range(PACKETS_PER_TURN):
        try:
            packet = os.read(device, PACKET)
        except BlockingIOError:
            return
        if packet[0] >> 4 == 4:
            yield packet


def carry(devices, orders, say):
    """Until there are no more orders."""
    poll = select.epoll()
    for fd in orders, *devices:
        poll.register(fd, select.EPOLLIN)
    cuts, plugs, routes = set(), [], {}
    share = 1.0                         # of the packets that a cut loses
    read = os.fdopen(orders, 'rb')      # one order at a time: nothing stays in the buffer
    while True:
        for fd, _ in poll.poll():
            if fd == orders:
                line = read.readline()
                if not line:
                    return
                order = json.loads(line)
                cuts = {tuple(cut) for cut in order['cuts']}
                share = order['share']
                plugs = [Plug(*plug) for plug in order['plugs']]
                routes = {plug.public: number for number, plug in enumerate(plugs)}
                os.write(say, b'\n')
                continue
            sender = devices.index(fd)
            for packet in packets(fd):
                receiver = routes.get(packet[DESTINATION:DESTINATION + 4])
                # No hairpin: a host cannot reach itself at its public address.
                if receiver in (None, sender):
                    continue
                if (sender, receiver) in cuts and random.random() < share:
                    continue
                packet = plugs[receiver].received(plugs[sender].sent(packet))
                if packet is not None:
                    try:
                        os.write(devices[receiver], packet)
                    except OSError:
                        pass            # it has too many, and may lose this one


if __name__ == '__main__':
    carry([int(device) for device in sys.argv[1:]], 0, 1)
