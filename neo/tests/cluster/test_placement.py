"""Which partition an object or a transaction belongs to."""
import ast
import re
import sqlite3
from collections import Counter
from contextlib import closing
from pathlib import Path

import pytest

import neo
from neo.cluster.placement import OID_SQL, RUN, Placement
from neo.protocol.types import CHUNKS, MAX_ID, MAX_OID

OIDS = [*range(300), *range(10 ** 6, 10 ** 7, 99_991), MAX_OID, CHUNKS, CHUNKS + 1, MAX_ID]
PLACEMENTS = [Placement(1), Placement(12), Placement(1, RUN), Placement(5, 3), Placement(12, RUN),
              Placement(10_000, RUN)]
# Remainders of ids that are not partitions: file, divisor.
OTHER_REMAINDERS = {
    ('backup/store/entries.py', '8'),
    ('backup/store/entries.py', 'PAGE'), ('client/blobs/directory.py', 'FOLDERS'),
    ('simulation/strangers.py', 'NEAR'), ('storage/trails.py', 'slots'),
    ('storage/trails.py', 'len(self._index)'), ('master/members.py', 'self.width')}


# A `%` after a quote formats a string.
NUMERIC_REMAINDER = re.compile(r'''[^'"\s]\s+% ''')


def test_no_other_module_computes_a_partition() -> None:
    root, found = Path(neo.__file__).parent, []
    for path in root.rglob('*.py'):
        name = str(path.relative_to(root))
        if name.startswith('tests/') or name == 'cluster/placement.py':
            continue
        text = path.read_text()
        if 'id % ?' in text:
            found.append(name)
        for node in ast.walk(ast.parse(text)) if NUMERIC_REMAINDER.search(text) else ():
            if isinstance(node, ast.BinOp) and isinstance(node.op, ast.Mod) and not any(
                    isinstance(it, ast.Constant) and isinstance(it.value, str)
                    for it in ast.walk(node.left)):
                left, right = ast.unparse(node.left), ast.unparse(node.right)
                if (left.endswith(('oid', 'tid')) or right.endswith(
                        ('partitions', 'rows)', 'cells)', 'readable)', 'writable)'))) and (
                        right != 'CHUNKS' and (name, right) not in OTHER_REMAINDERS):
                    found.append('%s:%d' % (name, node.lineno))
    assert not found


def test_the_placements_never_change() -> None:
    """Databases depend on them."""
    assert Placement(12).of_oids(OIDS) == [oid % 12 for oid in OIDS]
    oids = [0, 63, 64, 767, 768, 832, 1536, 10 ** 9, MAX_OID]
    assert Placement(12, 64).of_oids(oids) == [0, 0, 1, 11, 3, 4, 1, 8, 9]


@pytest.mark.parametrize('placement', PLACEMENTS)
def test_all_forms_agree(placement: Placement) -> None:
    expected = [placement.of_oid(oid) for oid in OIDS]
    assert placement.of_oids(OIDS) == expected
    assert [placement.of_place(1, oid) for oid in OIDS] == expected
    assert placement.within(OIDS, {0}) == [oid for oid, it in zip(OIDS, expected) if it == 0]
    with closing(sqlite3.connect(':memory:')) as db:
        assert [db.execute('SELECT %s FROM (SELECT ? AS oid)' % OID_SQL,
                           (*placement.sql_values, oid)).fetchone()[0] for oid in OIDS] == expected
    for first in 0, 61, 1000, CHUNKS:
        for last in first, first + 4, first + 700, first + 2000:
            assert placement.of_range(first, last) == set(placement.of_oids(range(first, last + 1)))


def test_a_place_at_tid_0_is_a_partition_and_one_without_an_oid_is_metadata() -> None:
    assert Placement(12, RUN).of_place(0, 7) == Placement(12, RUN).of_place(19, None) == 7


def test_consecutive_oids_fill_all_partitions_equally_and_chunks_alternate() -> None:
    placement = Placement(12, RUN)
    assert set(Counter(placement.of_oids(range(5 * 12 * RUN))).values()) == {5 * RUN}
    assert len(set(placement.of_oids(range(7 * RUN, 8 * RUN)))) == 1
    assert len(set(placement.of_oids(range(CHUNKS + 5, CHUNKS + 17)))) == 12


@pytest.mark.parametrize('partitions', [2, 3, 12, 16, 24, 100])
def test_oids_at_regular_distances_do_not_pile_up(partitions: int) -> None:
    """Short-lived clients use only the first oids of their blocks."""
    placement = Placement(partitions, RUN)
    for block in 100, 256, 512, 768, 1024, 4096, 20_000, RUN * partitions, RUN * partitions ** 2:
        counts = Counter(placement.of_oids(range(0, 100 * partitions * block, block)))
        assert len(counts) == partitions and max(counts.values()) < 140, block
