"""The parts of the reference index that need no cluster: blocks, and fingerprints."""
import subprocess
import sys
from contextlib import closing
from functools import partial
from pathlib import Path
from random import Random
from typing import Any

import pytest
from ZODB.serialize import referencesf

from neo.client.packing.blocks import DELETED, LIVE, Block, Entry, unsealed
from neo.client.packing.fingerprint import fingerprint
from neo.client.packing.marks import Marks
from neo.protocol.limits import INDEX_BLOCK, INDEX_SPAN

from .test_marks import reached, unreached


def entries(block: Block) -> dict[int, Entry | None]:
    return {slot: block.entry(slot) for slot in block.slots}


def test_a_block_behaves_like_a_dict() -> None:
    rnd, block = Random(1), Block()
    model: dict[int, Entry | None] = {}
    for _ in range(40):
        changes = {slot: rnd.choice([None, Entry(rnd.getrandbits(63), DELETED), Entry(
            rnd.getrandbits(63), LIVE, rnd.getrandbits(28), rnd.randbytes(8 * rnd.randrange(5)))])
            for slot in rnd.sample([*range(60), INDEX_SPAN - 1], rnd.randrange(30))}
        model = {slot: entry for slot, entry in (model | changes).items() if entry}
        block = unsealed(block.changed(changes).sealed(b'label'), b'label')
        assert entries(block) == model and list(block.slots) == sorted(model)


def test_any_damage_or_another_label_gives_an_empty_block() -> None:
    stored = Block().changed({5: Entry(9, LIVE, 3, bytes(8))}).sealed(b'label')
    assert unsealed(stored, b'label') and not unsealed(stored, b'other')
    for i in range(len(stored)):
        assert not unsealed(stored[:i], b'label')
        assert not unsealed(stored[:i] + bytes([stored[i] ^ 1]) + stored[i + 1:], b'label')


def test_a_block_that_is_too_large_loses_its_largest_entries() -> None:
    small = Entry(1, LIVE, 1, bytes(80))
    stored = Block().changed({1: small, 2: Entry(1, LIVE, 1, Random(1).randbytes(INDEX_BLOCK))
                              }).sealed(b'')
    assert entries(unsealed(stored, b'')) == {1: small}


@pytest.mark.parametrize('step', [1, 7])
def test_marking_blocks(step: int) -> None:
    rnd, oids = Random(step), range(0, INDEX_SPAN + 2000, step)
    graph = {oid: rnd.choice([[], [], [], [rnd.choice(oids)], [*range(oid, oid + 4 * step)]])
             for oid in oids} | {0: rnd.sample(oids, 200)}
    with closing(Marks()) as marks:
        for base in 0, INDEX_SPAN:
            marks.find_block(base, Block().changed({
                oid - base: Entry(oid + 1, LIVE, oid, b''.join(it.to_bytes(8, 'big') for it in to))
                for oid, to in graph.items() if base <= oid < base + INDEX_SPAN}))
        marks.reach(0)
        marks.follow()
        assert unreached(marks) == graph.keys() - reached(graph, [0]) != set()
        assert all((tid, size) == (oid + 1, oid) for oid, tid, size in marks.unreached())


class Cipher:

    def __init__(self, key: bytes, calls: int = 0) -> None:
        self.key, self.calls = key, calls

    def decrypt(self, data: bytes) -> bytes:
        return data.removeprefix(self.key)

    def __call__(self, data: bytes) -> Any:
        return referencesf(self.decrypt(data))


def wrapped(transform: Any, function: Any = referencesf) -> Any:
    return lambda data: function(transform(data))


def functions() -> list[Any]:
    return [referencesf, lambda data: [], lambda data: referencesf(data),
            lambda data: referencesf(data)[1:], lambda data: referencesf(data)[2:],
            wrapped(bytes), wrapped(bytes, lambda data: []), wrapped(Cipher(b'a').decrypt),
            wrapped(Cipher(b'b').decrypt), Cipher(b'a'), Cipher(b'b'),
            partial(referencesf, oids=[]),
            wrapped({'a', 'b', 'c'}.__contains__), wrapped({'a', 'b'}.__contains__)]


def test_fingerprints_differ_between_functions_and_not_between_processes() -> None:
    found = [*map(fingerprint, functions())]
    assert len(set(found) - {None}) == len(found)
    elsewhere = subprocess.run([sys.executable, '-c', (
        'from %s import *; print([*map(fingerprint, functions())])' % __name__)],
        capture_output=True, text=True, check=True, cwd=Path(__file__).parents[3])
    assert elsewhere.stdout.strip() == repr(found)


def test_state_that_the_function_does_not_use_is_ignored() -> None:
    assert fingerprint(Cipher(b'a', 1)) == fingerprint(Cipher(b'a', 2))


def test_too_much_state_has_no_fingerprint() -> None:
    assert fingerprint(wrapped(dict.fromkeys(range(10_000)).get)) is None
