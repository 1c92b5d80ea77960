"""Who may own a prefix, and which round a pin may confirm, in a simulated bucket."""
import json
from collections.abc import Callable, Iterator
from contextlib import closing
from random import Random
from typing import Any

import msgpack
import pytest

from neo.bucket.names import Reference
from neo.bucket.prefix import Listed
from neo.client.exception import BucketRefused, RequestRefused
from neo.cluster.balancing.balance import first
from neo.cluster.table.blob_settings import pin_of
from neo.jobs.bucket_deletion import ownership, pins
from neo.jobs.bucket_deletion.ownership import OWNER, Owner
from neo.protocol.types import Site, Upstream
from neo.simulation.bucket import BUCKET, SimulatedClient, Store
from neo.simulation.simulation import Simulation

from ..simulation.deletion_scene import LEFT, OTHER, SteppedClient

ME = Owner(BUCKET.id, 'main', b'm' * 16, epoch=1)
TABLE = first(1, 1, 0, {'S1': 'S1'})
STANDBYS = pin_of(b'1' * 16), pin_of(b'2' * 16)
ROUND = pins.Round(id=7, tid=50, cluster_id=ME.cluster_id)


@pytest.fixture
def store(monkeypatch: pytest.MonkeyPatch) -> Iterator[Store]:
    monkeypatch.setattr(pins, 'LARGEST', 1024)
    with closing(Simulation()) as sim:
        yield Store(sim.world, Random(1))


@pytest.fixture
def client(store: Store) -> SimulatedClient:
    return SimulatedClient(store)


def overtaken(store: Store, after: str, event: Callable[[], Any]) -> SteppedClient:
    """Return a client for which `event` happens between the step `after` and the next one."""
    steps: list[str] = []

    def reach(step: str) -> None:
        if steps[-1:] == [after]:
            event()
        steps.append(step)
    client = SteppedClient(store)
    client.reach = reach
    return client


# -- the owner ------------------------------------------------------------------------------------
@pytest.mark.parametrize('change', [{'format': ownership.FORMAT + 1}, {'id': '00'},
                                    {'cluster_id': '00'}])
def test_an_unreadable_owner_is_not_replaced(client: SimulatedClient,
                                             change: dict[str, Any]) -> None:
    ownership.claim(client, OTHER)
    fields = json.loads(client.get(OWNER))
    client.put(OWNER, json.dumps(fields | change).encode())
    with pytest.raises(BucketRefused, match='is corrupt'):
        ownership.take_over(client, ME)


def test_no_round_runs_in_a_prefix_with_another_id(client: SimulatedClient) -> None:
    """None of its objects would seem to be referenced."""
    ownership.claim(client, ME._replace(bucket=b'bucket02'))
    with pytest.raises(RequestRefused, match='names another prefix'):
        ownership.establish(client, ME, TABLE)


@pytest.mark.parametrize('upstream_id, is_trial, owner', [
    (OTHER.cluster_id, False, ME), (OTHER.cluster_id, True, OTHER), (b'x' * 16, False, OTHER)],
    ids=['successor', 'trial', 'unrelated'])
def test_only_the_active_successor_inherits_a_prefix(client: SimulatedClient, upstream_id: bytes,
                                                     is_trial: bool, owner: Owner) -> None:
    promotion = b'p' * 16
    table = TABLE.with_upstream(Upstream('upstream', upstream_id, b'h' * 16, 0, promotion))
    if not is_trial:
        table = table.with_site(Site(ME.epoch, promotion, False))
    ownership.claim(client, OTHER)
    assert ownership.establish(client, ME, table) == owner


def test_only_a_cluster_with_a_pin_can_claim_existing_objects(client: SimulatedClient) -> None:
    ownership.claim(client, ME)
    client.put(LEFT.key, b'')
    client.delete([OWNER])
    with pytest.raises(BucketRefused, match='is not empty'):
        ownership.take_over(client, OTHER)
    assert ownership.claim(client, ME) == ME


def test_the_placeholder_of_an_empty_directory_does_not_prevent_a_claim(store: Store) -> None:
    """A console writes an object whose key is the prefix itself, and some stores list it."""
    class WithPlaceholder(SimulatedClient):
        def list(self, *args: Any) -> Iterator[Listed]:
            yield Listed('', 0, 0)
            yield from super().list(*args)
    assert ownership.claim(WithPlaceholder(store), ME) == ME


def test_a_takeover_restores_the_pin_of_the_previous_owner(client: SimulatedClient) -> None:
    ownership.claim(client, OTHER)
    pins.remove(client, pin_of(OTHER.cluster_id))
    ownership.take_over(client, ME)
    assert pins.read(client, pin_of(OTHER.cluster_id))


@pytest.mark.parametrize('step, winner', [('get owner', ME), ('put owner', OTHER)])
def test_the_last_of_two_concurrent_claims_wins_and_both_keep_a_pin(
        store: Store, client: SimulatedClient, step: str, winner: Owner) -> None:
    slow = overtaken(store, step, lambda: ownership.write(client, OTHER))
    assert ownership.claim(slow, ME) == winner
    assert pins.names(client) == [pin_of(ME.cluster_id), pin_of(OTHER.cluster_id)]


def test_a_claim_succeeds_although_its_object_is_lost_at_once(store: Store) -> None:
    slow = overtaken(store, 'put owner', lambda: store.remove([OWNER]))
    assert ownership.claim(slow, ME) == ME


# -- pins -----------------------------------------------------------------------------------------
def test_a_filter_has_the_references_to_its_own_prefix(client: SimulatedClient) -> None:
    own = [Reference(BUCKET.id, bytes(32), generation) for generation in range(8)]
    foreign = LEFT._replace(bucket=b'bucket02')
    pins.confirm(client, 'backup', 'a backup', ROUND.id, [*own, foreign])
    pin, = pins.listed(client)
    assert all(pin.needs(reference.key) for reference in own)
    assert not pin.needs(foreign.key)
    assert len(pin.filter) == len(own) * pins.BYTES_PER_KEY


def test_creating_a_pin_again_keeps_its_confirmation(client: SimulatedClient) -> None:
    pins.confirm(client, 'backup', 'a backup', ROUND.id, ())
    assert not pins.create(client, 'backup', 'a backup')
    assert pins.read(client, 'backup') == pins.Pin('backup', 'a backup', ROUND.id, filter=b'')


def test_no_pin_gets_a_name_that_listings_omit(client: SimulatedClient) -> None:
    client.put(pins.PINS + '.placeholder', b'')
    assert not pins.names(client)
    with pytest.raises(ValueError, match='not the name of a pin'):
        pins.create(client, '.backup', 'a backup')


@pytest.mark.parametrize('format, filter', [(pins.FORMAT + 1, b''), (pins.FORMAT, '')])
def test_an_unreadable_pin_confirms_nothing(client: SimulatedClient, format: int,
                                            filter: Any) -> None:
    client.put(pins.PINS + 'backup', msgpack.packb((format, 'a backup', ROUND.id, filter)))
    pin, = pins.listed(client)
    assert not pin.round


def test_no_round_is_due_without_an_announcement(client: SimulatedClient) -> None:
    client.put(pins.ROUNDS + '.placeholder', b'')
    assert pins.due(client, 'backup', ROUND.tid) is None


def test_a_round_is_due_from_its_tid_until_it_is_confirmed(client: SimulatedClient) -> None:
    ownership.claim(client, ME)
    pins.create(client, 'backup', 'a backup')
    client.put(ROUND.key, b'')
    assert pins.due(client, 'backup', ROUND.tid - 1) is None
    assert pins.due(client, 'backup', ROUND.tid) == ROUND.id
    pins.confirm(client, 'backup', 'a backup', ROUND.id, ())
    assert pins.due(client, 'backup', ROUND.tid) is None


def test_no_round_is_due_before_the_holder_has_passed_all_of_them(client: SimulatedClient) -> None:
    later = ROUND._replace(id=8, tid=ROUND.tid + 1)
    client.put(ROUND.key, b'')
    client.put(later.key, b'')
    assert pins.due(client, 'backup', ROUND.tid) is None
    assert pins.due(client, 'backup', later.tid) == later.id


@pytest.mark.parametrize('confirmed, due', [((0, 0), None), ((6, 7), None), ((6, 6), 6)])
def test_only_a_round_on_which_all_standbys_agree_is_due(
        client: SimulatedClient, confirmed: tuple[int, int], due: int | None) -> None:
    client.put(ROUND.key, b'')
    for name, round in zip(STANDBYS, confirmed):
        pins.confirm(client, name, 'a standby', round, ())
    assert pins.due(client, 'backup', ROUND.tid) == due


def test_a_standby_that_is_retired_meanwhile_does_not_count(store: Store,
                                                            client: SimulatedClient) -> None:
    client.put(ROUND.key, b'')
    pins.create(client, STANDBYS[0], 'a standby')
    slow = overtaken(store, 'list pins', lambda: pins.remove(client, STANDBYS[0]))
    assert pins.due(slow, 'backup', ROUND.tid) == ROUND.id


def test_a_round_that_is_announced_meanwhile_is_not_due(store: Store,
                                                        client: SimulatedClient) -> None:
    later = ROUND._replace(id=8, tid=ROUND.tid + 1)

    def announce_and_confirm() -> None:
        client.put(later.key, b'')
        pins.confirm(client, STANDBYS[0], 'a standby', later.id, ())
    client.put(ROUND.key, b'')
    slow = overtaken(store, 'list rounds', announce_and_confirm)
    assert pins.due(slow, 'backup', ROUND.tid) is None
