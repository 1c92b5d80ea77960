"""What a client takes over from one that it replaces, which may have been interrupted anywhere."""
from typing import NamedTuple


class Unsettled(NamedTuple):
    """A transaction for which *finish* has been, or may have been, sent."""
    ttid: int
    oids: tuple                     # written ones, ascending
    lowest: int                     # see Finishing
    imposed: int | None
    cluster_id: bytes


class Legacy(NamedTuple):
    identity: bytes | None          # None: another process goes on
    cluster_id: bytes
    history: bytes
    term: int
    last_tid: int                   # the highest one that ZODB has been told of
    unsettled: tuple                # of Unsettled, in the order of their *finish*
    settled: dict                   # ttid -> operation that has ended, perhaps unnoticed
    masters: tuple                  # all that it knew of
    keeps_garbage: bool             # … and was to tell the cluster so
    mounted: str                    # the database that it was to name as the reason
    era: int                        # see Outcomes


def legacy_of(client, unsettled=True):
    """Only what is replaced as a whole is read, and nothing is derived from how parts of that
    client fit together: in the one that was interrupted, they may not.  Without `unsettled`, as in
    a child of its process, its own transactions are left to it."""
    finishing = list(client.outcomes.finishing.values()) if unsettled else ()
    inherited = dict(client.outcomes.inherited) if unsettled else {}
    # An import ends a few steps after its finish.
    inherited.update({operation.ttid: operation for operation in finishing})
    return Legacy(
        client.identity if unsettled else None,
        client.cluster_id, client.history, client.term, client.last_tid,
        tuple(Unsettled(operation.ttid, operation.oids, operation.lowest, operation.imposed,
                        operation.cluster_id)
              for operation in finishing if not operation.done),
        {ttid: operation for ttid, operation in inherited.items() if operation.done},
        client.seek.masters, client.keeping is not None and not (
            client.keeping.done and client.keeping.error is None and client.sites is None),
        client.keeping.mounted if client.keeping else '', client.outcomes.era)
