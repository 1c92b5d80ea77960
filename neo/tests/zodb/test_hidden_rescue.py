"""A real rescue of what a standby hides.  The test runs the follower, to stop it half-way."""
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from pathlib import Path
from typing import Any

import pytest
import ZODB
from ZODB.utils import u64

from ...cluster.ids import standby_key
from ...protocol.packets import Sync, Takeover
from ...protocol.types import CHUNKS, HoldKind
from ...runtime.ask import NotReady, ask
from ...standby import threads
from ...standby.batch import Batch, Reading
from ...standby.connection import Site
from ...standby.follower import Follower
from ...standby.rescued import MISSING_BLOBS, rescues
from ..daemons import Cluster
from ..process.test_second_site import content, put
from ..rights import make_unknown


@pytest.mark.long
def test_a_takeover_saves_packed_history_and_a_blob_without_chunks(tmp_path: Path) -> None:
    def neoctl(*words: str) -> Any:
        with ThreadPoolExecutor() as pool:
            command = pool.submit(lyon.ctl, *words)
            follower.run(command.done)
        return command.result()

    with ExitStack() as stack:
        paris = stack.enter_context(Cluster(name='paris'))
        lyon = stack.enter_context(Cluster(name='lyon', admin=True))
        db = stack.enter_context(closing(ZODB.DB(paris.client())))
        clusters = [threads.Cluster(name, list(it.client()._access.core.seek.masters), {})
                    for name, it in (('lyon', lyon), ('paris', paris))]
        host = threads.ThreadHost(clusters[0], clusters[1], 'test', str(tmp_path), print)
        here, there = [Site(stack.enter_context(host._session(cluster))) for cluster in clusters]
        follower = Follower(host, here.session, there.session)
        put(db, first=b'shown')
        assert neoctl('standby', '-y')[1] == 0
        follower.run(lambda: here.ask(Sync())[1].last == u64(db.lastTransaction()))
        there.session.run(there.session.core.hold_history, HoldKind.STANDBY, None,
                          standby_key(here.session.core.cluster_id))

        put(db, second=b'replaced')
        put(db, second=b'hidden')
        put(db, third=b'without chunks')
        damaged = u64(db.lastTransaction())
        db.pack(time.time() + 1)
        ours, theirs = follower._report()[1], there.ask(Sync())[1]
        follower._hide(ours)
        reading = Reading(there, theirs, ours.last)
        with closing(Batch(here, ours, 10)) as batch:
            for metadata in reading.transactions:
                batch.add(metadata, (record for record in reading.records_of(metadata)
                                     if record.oid < CHUNKS or metadata.tid != damaged))
            batch.commit()

        with pytest.raises(NotReady, match='are being saved'):      # before the follower runs
            ask((lyon.admin_port.host, lyon.admin_port.number), Takeover(False, True))
        text, status = neoctl('takeover', '-y')
        assert status == 0 and 'removed, and saved in' in text, text
        (path, transactions, _), = rescues(tmp_path)
        assert [it.tid for it in transactions] == [it.tid for it in batch.imported]
        assert [it.read_bytes() for it in path.rglob('*.blob')] == [b'hidden']
        assert '%#018x' % damaged in (path / MISSING_BLOBS).read_text()
        with closing(ZODB.DB(lyon.client())) as promoted:
            assert content(promoted) == {'first': b'shown'}


def test_a_rescue_on_a_failing_disk_does_not_pass_for_complete(tmp_path: Path) -> None:
    (tmp_path / 'draft').mkdir()
    with closing(ZODB.DB(str(tmp_path / 'draft/Data.fs'))) as db:
        name = 'removed-%016x-%s-test' % (0, db.lastTransaction().hex())
    path = (tmp_path / 'draft').rename(tmp_path / name)
    assert not rescues(path)[0].problem
    make_unknown(path / MISSING_BLOBS)
    with pytest.raises(OSError, match=MISSING_BLOBS):
        rescues(path)
