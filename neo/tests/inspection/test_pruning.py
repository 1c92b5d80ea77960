"""A pruned record gives the same answers as the whole one, in a fraction of the memory."""
import json
import tracemalloc
from collections import OrderedDict, deque
from collections.abc import Callable
from datetime import date
from functools import partial
from io import BytesIO
from random import Random
from typing import Any

import pytest
from BTrees.OOBTree import OOBucket
from ZODB.serialize import referencesf
from ZODB.utils import p64
from zodbpickle.pickle import Pickler

from ...inspection import graph
from ...inspection.pickles import LARGE, NAME_ATTRIBUTES, contents_of, first
from ...inspection.pruning import LONGEST_TUPLE, prune
from ...scripts.neoctl import main
from .site import Page, Site, oid_of

ALL = first(10 ** 9)


class Reference:

    def __init__(self, oid: int, form: str = 'usual') -> None:
        self.oid = oid
        self.form = form

    def pickled(self, protocol: int) -> Any:
        oid = p64(self.oid) if protocol == 3 else p64(self.oid).decode()
        return {'usual': (oid, Page), 'bare': oid, 'weak': ['w', (oid,)],
                'far': ['m', ('other', oid, Page)]}[self.form]


class Plain:

    def __init__(self, value: Any) -> None:
        self.value = value


def record(state: Any, class_: type = Page, protocol: int = 3) -> bytes:
    file = BytesIO()
    pickler = Pickler(file, protocol)
    pickler.persistent_id = lambda it: it.pickled(protocol) if isinstance(it, Reference) else None
    pickler.dump(class_)
    pickler.dump(state)
    # Python 2 wrote oids as strings of bytes.
    return file.getvalue().replace(b'X\x08\0\0\0\0\0\0', b'U\x08\0\0\0')


def random_value(chance: Random, depth: int) -> Any:
    def reference() -> Reference:
        return Reference(chance.randrange(128), chance.choice(['usual', 'bare', 'weak', 'far']))

    def key() -> Any:
        number = chance.randrange(300)
        return chance.choice(['é%d' % number, 'shared', 'long' * 500, number, number << 70, 0.5,
                              (number, 'a'), None, True, date(2020, 1, 1), reference()])
    if not depth:
        return chance.choice([key, reference])()
    values = [random_value(chance, chance.randrange(depth)) for _ in range(chance.randrange(6))]
    items = [(key(), value) for value in values]
    return chance.choice([values, tuple(values), deque(values), dict(items), OrderedDict(items),
                          Plain(values), {reference()}])


@pytest.mark.parametrize('protocol', [1, 2, 3])
def test_random_states(protocol: int) -> None:
    chance = Random(protocol)
    for _ in range(40):
        state = {'a': random_value(chance, 4), 'id': 'name', 'b': random_value(chance, 4)}
        data = record(state, protocol=protocol)
        assert len(data) < LARGE
        whole = contents_of(data, ALL)
        pruned = prune(data, ALL, NAME_ATTRIBUTES)
        assert pruned and contents_of(pruned.record, ALL) == whole
        assert pruned.strong_oids == b''.join(referencesf(data))
        pruned = prune(data, lambda position, oid: oid is not None and oid % 3 == 0)
        assert pruned
        links = set(contents_of(pruned.record, ALL).links)
        wanted = {link for link in whole.links if link.kind == 'strong' and link.oid % 3 == 0}
        assert wanted <= links <= set(whole.links)


@pytest.mark.parametrize('container', [list, tuple, deque])
def test_an_item_of_a_long_sequence_keeps_its_index(container: Any) -> None:
    items = container(map(Reference, range(LONGEST_TUPLE + 100)))
    pruned = prune(record({'items': items}), lambda position, oid: oid in (7, 4100))
    assert pruned and pruned.reference_count == len(items) and len(pruned.record) < 5000
    steps = {link.oid: link.steps for link in contents_of(pruned.record, ALL).links}
    assert (steps[7], steps[4100]) == (('items', '7'), ('items', '4100'))


def test_a_bucket_with_a_large_value() -> None:
    data = record((('a', 'x' * LARGE, 'b', Reference(1)), Reference(2)), OOBucket)
    assert [link.steps for link in contents_of(data, first(2)).links] == [('b',), ()]


def test_what_is_unusual_is_left_to_the_unpickler() -> None:
    cycle: Any = [Reference(1), 'x' * LARGE],
    cycle[0].append(cycle)
    data = record({'cycle': cycle})
    assert prune(data, ALL) is None
    assert [link.steps for link in contents_of(data, ALL).links] == [('cycle', '0', '0')]


def test_a_truncated_or_extended_record_is_not_pruned() -> None:
    data = record({'a': [Reference(1), 1 << 70, 2.5], 'b': Plain(0)})
    for size in range(len(data)):
        assert prune(data[:size], ALL) is None
    assert prune(data + b'N.', ALL) is None


def peak_of(function: Callable[[], object]) -> int:
    tracemalloc.start()
    try:
        function()
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize('shape', [
    pytest.param('dicts', marks=pytest.mark.long),
    *[pytest.param(shape, marks=pytest.mark.release) for shape in ('references', 'tuples')]])
def test_a_large_record_takes_far_less_memory_than_unpickling(
        shape: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(graph, 'VERY_LARGE', LARGE)
    state: Any
    if shape == 'dicts':
        state = {'%030d' % number: {'tags': [number]} for number in range(6000)}
    elif shape == 'references':
        state = {str(number): Reference(number) for number in range(15_000)}
    else:
        state = tuple((str(number), number) for number in range(30_000))
    data = record({'data': state, 'last': Reference(1)})
    assert len(data) > LARGE
    unpickled = peak_of(partial(referencesf, data))
    assert peak_of(partial(contents_of, data, first(20))) < unpickled / 2
    assert peak_of(partial(graph._targets, data)) < unpickled / 2


def test_answers_about_large_records(site: Site, monkeypatch: pytest.MonkeyPatch,
                                     capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setattr(graph, 'VERY_LARGE', LARGE)
    site.root['padding'] = 'x' * LARGE
    large = site.root['large'] = Page(id='name', padding='x' * LARGE)
    large.items = {'key%d' % number: Page(body=Page()) for number in range(30)}
    site.commit()
    site.lose(large.items['key25'])
    site.lose(large.items['key28'].body)

    def ask(*words: str) -> Any:
        main(['-a', str(site.cluster.admin_port), '--json', 'inspect', *words])
        return json.loads(capsys.readouterr().out)
    found = ask(oid_of(large))
    assert (found['id'], found['reference_count']) == ('name', 30)
    assert [row['name'] for row in found['references']] == [
        'items/key%d' % number for number in range(20)]
    assert ask(oid_of(large.items['key29']), '--path')['path'] == 'large/items/key29'
    assert sorted(row['path'] for row in ask('--dangling')['dangling']) == [
        'large/items/key25', 'large/items/key28/body']


def test_the_state_of_a_neighbor_is_not_unpickled(site: Site) -> None:
    # This record is too small to be pruned.
    large = site.root['large'] = Page(rows=[{} for _ in range(20_000)])
    site.commit()
    command = partial(main, ['-a', str(site.cluster.admin_port), 'inspect', '0'])
    command()                           # imports the modules
    with_neighbor = peak_of(command)
    large.rows = []
    site.commit()
    assert with_neighbor - peak_of(command) < 800_000
