"""The tables of the limits that users can meet."""
from neo.bucket import content
from neo.cluster.formatting import size_text
from neo.configuration import certificates
from neo.master.serving.commit import oids
from neo.protocol import limits, types

from .tables import table, with_tables


def count(number: int) -> str:
    return format(number, ',')


def size(number: int) -> str:
    return size_text(number).replace('.0 ', ' ')


def duration(seconds: float) -> str:
    for unit, length in ('days', 86400), ('minutes', 60):
        if seconds > length:
            return '%g %s' % (seconds / length, unit)
    return '%g s' % seconds


DATA = [
    ('Object size', size(limits.MAX_OBJECT), 'Refused'),
    ('Blob size on storages',
     'About %s TiB' % round(limits.BLOB_CHUNK * limits.BLOB_CHUNKS / (1 << 40)),
     'Refused'),
    ('Blob size in a bucket', size(content.MAX_SIZE), 'Refused'),
    ('User, description or extension of a transaction',
     '%s each' % size(limits.MAX_METADATA),
     'Refused'),
    ('Objects locked by a client on one storage; read locks count twice, and each imported '
     'transaction once',
     count(limits.MAX_LOCKED),
     'Refused: use smaller transactions'),
    ('Objects that a retry reserves',
     count(limits.RESERVED_OBJECTS),
     'It reserves nothing'),
    ('Oid of a new object',
     '%s, or the oids in use if they are higher' % count(types.MOST_OIDS_AHEAD),
     'Refused, except with `neomigrate --future`'),
    ('Timestamp of an imported transaction',
     "%s ahead of the cluster's clocks" % duration(types.MOST_AHEAD),
     'Refused, except with `neomigrate --future`'),
]
CLUSTER = [
    ('Partitions', count(limits.MAX_PARTITIONS)),
    ('Extra copies of a partition (`replicas`)', count(limits.MAX_REPLICAS)),
    ('Masters', count(limits.MAX_MASTERS)),
    ('Reader processes of a storage', count(limits.MAX_READERS)),
    ('Standbys, and backup directories, that hold the history',
     '%s each' % count(limits.MAX_STANDBYS)),
    ('Bucket prefixes with blobs', count(limits.MAX_BUCKETS)),
    ('Truncations and forced starts that an absent storage can miss and keep its data',
     count(limits.MAX_CUTS)),
    ('Stopped admin nodes that stay listed', count(limits.MAX_ABSENT_ADMINS)),
    ('Length of a cluster, node or host name', count(limits.MAX_NAME)),
    ('Length of a `topology` label', count(limits.MAX_MACHINE)),
    ('Length of the name in a certificate', count(certificates.MAX_NAME)),
]
PEERS = [
    ('Clients per cluster',
     count(limits.MAX_CLIENTS),
     'A new client waits, or replaces one from the host with the most clients'),
    ('Connections that have not identified themselves',
     '%s, for %s' % (count(limits.MAX_UNIDENTIFIED), duration(limits.IDENTIFY_TIMEOUT)),
     'The oldest is closed'),
    ('Read connections at one reader',
     '%s per client, %s in total'
     % (count(limits.MAX_READ_CONNECTIONS), count(limits.MAX_CLIENTS)),
     "The client's oldest is closed; a new one is refused, or replaces one from the host with "
     'the most'),
    ('Connections to the status page',
     '%s, for %s' % (count(limits.MAX_PAGES), duration(limits.PAGE_TIMEOUT)),
     'The oldest is closed'),
    ('Silence of a peer (no heartbeat)', duration(limits.PEER_TIMEOUT), 'Disconnected'),
    ('Silence of an application that holds contended locks',
     duration(limits.CLIENT_PATIENCE),
     'Disconnected'),
    ('Idle time of a transaction that blocks others',
     '%s (`idle-timeout`); after its vote, %s (`vote-timeout`)'
     % (duration(limits.LOCK_PATIENCE), duration(limits.VOTE_TIMEOUT)),
     'The transaction is aborted'),
    ("Time during which a client's vote conflicts with a new copy and keeps it unreadable",
     duration(limits.FILL_PATIENCE),
     'Disconnected'),
    ('Log lines about refused connections',
     '%s in %s' % (count(limits.MAX_COMPLAINTS), duration(limits.REMIND_MAX)),
     'Suppressed'),
    ('Log lines about clients that connect, disconnect or find corrupt records',
     '%s in %s' % (count(limits.MAX_CLIENT_LINES), duration(limits.REMIND_MAX)),
     'Suppressed'),
    ('Objects in one message, such as those of a transaction',
     count(limits.MAX_VALUES),
     'Disconnected'),
    ('Memory for one decoded message, in addition to its bytes',
     size(limits.MAX_VALUES * limits.VALUE_SIZE),
     'Disconnected'),
    ('Imported transactions committed together', count(limits.MAX_IMPORTED), 'Refused'),
    ('Objects stored, and objects checked, by one message',
     '%s, and %s' % (count(limits.RECORDS_AT_ONCE), count(limits.CHECKS_AT_ONCE)),
     'Disconnected'),
    ("Objects in a client's commits that wait for a new partition table",
     count(limits.MAX_VALUES),
     'Refused'),
    ('Open transactions of a client on one storage', count(limits.MAX_OPEN), 'Refused'),
    ('Records of a client that a storage buffers in memory',
     size(limits.CLIENT_IN_MEMORY),
     'Written to the database immediately'),
    ("Metadata of a client's open transactions", size(limits.CLIENT_IN_MEMORY), 'Refused'),
    ('Ids that a client allocates at once',
     '%s ttids, %s oids' % (count(limits.MAX_TTIDS_AHEAD), count(limits.MAX_OIDS_AHEAD)),
     'Refused'),
    ('Pending oid requests of a client', count(oids.MAX_WAITING), 'Refused'),
    ('Reads of a client that wait for commits on one storage', count(limits.MAX_PARKED), 'Refused'),
    ('Unanswered requests of a peer', count(limits.MAX_UNANSWERED), 'Disconnected'),
    ('Message size for a read-only client', size(limits.MAX_FRAME_READER), 'Disconnected'),
    ('Partially received messages',
     '%s each, %s in total' % (size(limits.MAX_FRAME), size(limits.INPUT_TOTAL)),
     'The peer that has held the most memory for the longest is disconnected'),
    ('Answers that a peer has not read',
     size(limits.OUTPUT_PAUSE),
     'The node stops reading from the peer until it catches up'),
    ('Answers and notifications that a peer has not read',
     '%s each, %s in total' % (size(limits.OUTPUT_LIMIT), size(limits.OUTPUT_TOTAL)),
     'The slowest peer is disconnected'),
]


def pages() -> dict[str, str]:
    head = 'resource', 'limit', 'when exceeded'
    return with_tables('docs/reference/limits.md', {
        'data': table(head, *DATA), 'cluster': table(head[:2], *CLUSTER),
        'peers': table(head, *PEERS)})
