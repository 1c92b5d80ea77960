"""A faster equivalent of ZODB's `referencesf`, which takes most of the time of a collection."""
from io import BytesIO
from pickle import BINPERSID, PERSID, PROTO, STOP

from ZODB.serialize import referencesf
from zodbpickle.pickle import Unpickler


class _Record(BytesIO):
    def peek(self, size: int) -> bytes:
        """Without this, an unpickler calls `read` for each opcode."""
        return self.getvalue()[self.tell():]


def persistent_ids(data):
    """Return the references as they are pickled.  Without the bytes of two opcodes, there is none.
    """
    if (BINPERSID[0] not in data and PERSID[0] not in data and data.startswith(PROTO)
            and data.endswith(STOP)):
        return ()
    references = []
    unpickler = Unpickler(_Record(data))
    unpickler.persistent_load = references.append
    unpickler.noload()          # the class
    unpickler.noload()          # the state
    return references


def of_record(data):
    """Return what `referencesf` does."""
    references = persistent_ids(data)
    if not references:
        return ()
    oids = []
    for reference in references:
        oid = reference[0] if type(reference) is tuple else reference
        if type(oid) is not bytes:      # weak, to another database, or written by Python 2
            return referencesf(data)
        oids.append(oid)
    return oids
