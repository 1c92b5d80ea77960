"""The Celery application, for its workers and its client.  It keeps its files in the current
directory."""
from functools import cache
from pathlib import Path

import transaction
import ZODB
from celery import Celery
from celery.backends.filesystem import FilesystemBackend
from kombu.transport.sqlalchemy import Transport
from ZODB.POSException import ConflictError

from ..settings import Settings
from .publisher import ATTEMPTS, edit
from .storages import open_storage

POLL_INTERVAL = 0.03    # seconds
IN_PLACE = 'task that retries in place'
REQUEUED = 'task that Celery retries'


class FinalResults(FilesystemBackend):
    """Celery queues a retry before it stores the state RETRY.  That could overwrite the result of
    the retry, for which the user would then wait forever."""

    def mark_as_retry(self, *arguments: object, **options: object) -> None:
        pass


# Not the filesystem broker: a worker can read a message there before it is written.
app = Celery(broker='sqla+sqlite:///broker.sqlite',
             backend='%s:FinalResults+%s' % (__name__, Path.cwd().as_uri()))
# This broker passes all of `broker_transport_options` to SQLAlchemy, which refuses this one.
Transport.polling_interval = POLL_INTERVAL
app.conf.worker_enable_remote_control = False
# With a limit, a worker that has reached it stops polling for seconds.
app.conf.worker_prefetch_multiplier = 0


@cache
def database() -> ZODB.DB:
    settings = Settings.from_environment()
    return ZODB.DB(open_storage(settings, settings.addresses[0]))


@app.task
def connect() -> None:
    database()


@app.task(throws=(ConflictError,))
def edit_in_place() -> None:
    connection = database().open()
    try:
        transaction.manager.run(lambda: edit(connection.root()['page'], IN_PLACE), ATTEMPTS)
    finally:
        connection.close()


@app.task(throws=(ConflictError,), autoretry_for=(ConflictError,), max_retries=ATTEMPTS - 1,
          default_retry_delay=0)
def edit_or_requeue() -> None:
    """Any worker may get the retry, so the loser's next transaction is often another task."""
    with database().transaction() as connection:
        edit(connection.root()['page'], REQUEUED)
