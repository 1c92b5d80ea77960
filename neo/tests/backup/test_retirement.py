"""`neoctl print holds`, `retire` and `resume` with real daemons and a bucket."""
import json
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import ZODB

from neo.backup.store.directory import Directory
from neo.client.core.primary_requests import Question
from neo.client.exception import RequestRefused
from neo.cluster.table.blob_settings import pin_of
from neo.jobs.bucket_deletion import ownership, pins
from neo.protocol.limits import MAX_STANDBYS
from neo.protocol.packets import PinStandby
from neo.protocol.types import PinnedStandby
from neo.protocol.versions import NEO_2_2

from ..advice import advised
from ..bucket_faults import denied
from ..daemons import Cluster, wait_for
from ..former import Releases
from ..process.test_truncate import on_a_terminal
from ..process.test_upgrade import COMMANDS
from .sites import Site, address, succeeds
from .test_buckets import Store, store as store

pytestmark = pytest.mark.long


def ctl(cluster: Cluster, *words: str, status: int = 0) -> str:
    said, found = cluster.ctl(*words)
    assert found == status, said
    return str(said)


def holds(cluster: Cluster) -> dict[str, Any]:
    listed = json.loads(ctl(cluster, 'print', 'holds', '--json'))['holds']
    return {hold['name']: hold for hold in listed}


@pytest.mark.release
def test_a_backup_is_retired_with_its_pin(single: Site, store: Store) -> None:
    cluster, name = single.cluster, Directory(str(single.folder)).location
    single.commit({0: b'root 1'}, {1: b'blob'})
    single.back_up('--reference-blobs')
    before = holds(cluster)
    assert list(before) == [name] and before[name]['pins'] and before[name]['history']
    status, said = on_a_terminal(cluster, b'no\n', 'retire', name, '--force')
    assert status == 1 and 'all its restore points may lose' in said
    store.inject(denied)
    assert 'cannot be read' in ctl(cluster, 'print', 'holds', status=1)
    assert 'nothing was changed' in ctl(cluster, 'retire', name, '--force', status=1)
    store.heal()
    assert holds(cluster) == before

    for method in 'POST', 'DELETE':
        store.inject(denied, method)
    _, said = on_a_terminal(cluster, b'yes\n', 'retire', name, '--force')
    store.heal()
    ctl(cluster, *advised(said, 'Correct that, and run `neoctl retire %s --force`'))
    assert not holds(cluster) and single.contents()[1][2] == b'blob'


@pytest.mark.release
@pytest.mark.parametrize('is_owner', [False, True])
def test_a_standby_and_its_backup_are_retired(single: Site, store: Store, is_owner: bool) -> None:
    paris, folder = single.cluster, single.directory / 'of-lyon'
    first = single.commit({0: b'root 1'}, {1: b'blob'})
    with Cluster(name='lyon', admin=True, start=False) as lyon:
        lyon.admin = lyon.daemon(
            'neoadmin', 'admin', '--bind', lyon.admin_port, '--rescue-dir', single.directory,
            '--upstream-cluster', paris.name, '--upstream-masters', paris.masters)
        lyon.start()
        lyon.wait_running()
        ctl(lyon, 'standby')
        wait_for(lambda: lyon.describe().last_tid == first, 'the standby has caught up')
        succeeds(folder, *address(lyon), '--reference-blobs')
        last = single.commit({0: b'root 1'})

        def tid(field: str) -> int:
            return int((holds(paris)['lyon'][field] or {'tid': '0'})['tid'], 16)
        wait_for(lambda: (tid('history'), tid('copied')) == (first, last), 'the backup holds')
        assert 'Its pin in s3://' in ctl(lyon, 'retire', *holds(lyon), '--force')
        wait_for(lambda: tid('history') == last, 'only the standby holds')

        # As just after a switchover, the standby still owns the prefix.
        owner = ownership.read(store.client)
        assert owner is not None
        pins.create(store.client, pin_of(owner.cluster_id), 'cluster test')
        of_lyon = owner._replace(cluster_id=lyon.describe().cluster_id)
        ownership.write(store.client, of_lyon)
        ctl(lyon, 'retire', pin_of(owner.cluster_id), '--force', status=1)
        assert not holds(lyon)
        ownership.write(store.client, owner)
    ctl(paris, 'set', 'blob-grace', '7s')
    wait_for(lambda: holds(paris)['lyon']['pins'], 'a round has written the pin', 60)
    pin = holds(paris)['lyon']['pins'][0]['name']
    if is_owner:                        # as just after a takeover
        ownership.write(store.client, of_lyon)
    said = ctl(paris, 'retire', 'lyon', '--force')
    if is_owner:
        assert pin in pins.names(store.client)
        ownership.write(store.client, owner)
        ctl(paris, *advised(said, 'owns that prefix, run `neoctl retire %s --force`'))
    assert not holds(paris) and pin not in pins.names(store.client)


def test_retiring_makes_room_for_another_pinned_standby(single: Site, store: Store) -> None:
    with closing(single.cluster.client()) as storage:
        def pin(number: int) -> None:
            request = PinStandby(PinnedStandby('site%d' % number, bytes([number]) * 16), ())
            storage._access.run(lambda core: core.attempt(Question(request)))
        for number in range(MAX_STANDBYS):
            pin(number)
        with pytest.raises(RequestRefused) as refusal:
            pin(MAX_STANDBYS)
        command = advised(str(refusal.value), 'retire one that `neoctl print holds`')
        name = ctl(single.cluster, *command).split()[0]
        assert 'may lose the blobs' in ctl(single.cluster, 'retire', name, '--force')
        pin(MAX_STANDBYS)


def test_resume_asks_on_a_terminal(single: Site, store: Store) -> None:
    kept = single.commit({0: b'root'})
    single.commit({0: b'root 1'}, {1: b'blob'})
    single.truncate(kept)
    for answer, expected in (b'no\n', 1), (b'yes\n', 0):
        status, said = on_a_terminal(single.cluster, answer, 'resume')
        assert status == expected and 'those kept since a truncation' in said
    assert ctl(single.cluster, 'resume') == 'there is nothing to resume'


def test_the_registry_survives_a_downgrade(tmp_path: Path) -> None:
    releases = Releases(NEO_2_2)
    with Cluster(admin=True, spawn=releases) as cluster:
        cluster.wait_running()          # so NEO 2.2 has created it
        releases.upgraded.update(COMMANDS)

        def restart(is_upgraded: bool) -> None:
            for daemon in cluster.daemons:
                daemon.stop()
                (releases.upgraded.add if is_upgraded else releases.upgraded.remove)(daemon.name)
            cluster.start()
            cluster.wait_running()

        def back_up(*names: str) -> None:
            for name in names:
                with closing(ZODB.DB(cluster.client())) as db, db.transaction() as connection:
                    connection.root()['last'] = name
                succeeds(tmp_path / name, *address(cluster))

        def holding() -> dict[str, bool]:
            return {Path(name).name: bool(hold['history']) for name, hold in holds(cluster).items()}
        restart(True)
        back_up('once', 'later', 'twice', 'twice')
        assert holding() == {'once': False, 'later': False, 'twice': True}
        twice = holds(cluster)[Directory(str(tmp_path / 'twice')).location]
        restart(False)
        back_up('unknown')
        assert ctl(cluster, 'release', 'x', status=1).strip().endswith('of backup, ' + twice['id'])
        back_up('later')
        restart(True)
        assert holding() == {'once': False, 'later': True, 'twice': True}
        assert twice in holds(cluster).values()
