"""A history is copied from one FileStorage into another one."""
import io
import time

from ZODB.FileStorage import FileStorage

from ...cli.progress import Progress
from ...copying.transfers.history import HistoryCopy
from .endpoints import file_source, file_target


def migrate(source, destination, stop=lambda: False, quick=False, **limits):
    from_ = file_source(source)
    from_.survey_history(time.time())
    to = file_target(destination)
    try:
        job = HistoryCopy(from_, to, silence(), stop, **limits)
        job.run(quick)
        job.check()
        job.verify()
        return job
    finally:
        to.close()


def silence():
    return Progress(io.StringIO())


def records(path):
    return [(t.tid, t.status, t.user, t.description, t.extension_bytes,
             {r.oid: (r.tid, r.data, r.data_txn) for r in t})
            for t in FileStorage(path, read_only=True).iterator()]
