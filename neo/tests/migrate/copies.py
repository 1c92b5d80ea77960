"""A history is copied from one FileStorage into another one."""
import io
import time

from ZODB.FileStorage import FileStorage

from ...cli.progress import Progress
from ...copying.filestorage import FileSide, NewFileSide
from ...copying.migration import Migration, survey


def migrate(source, destination, stop=lambda: False, quick=False, **limits):
    from_ = FileSide(source)
    survey(from_, silence(), time.time())
    to = NewFileSide(destination)
    try:
        job = Migration(from_, to, silence(), stop, **limits)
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
