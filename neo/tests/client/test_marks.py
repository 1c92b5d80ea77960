"""What a pack takes for garbage, compared with the simplest way to find it."""
import random
import sys
from contextlib import closing

import pytest

from neo.client.packing.marks import PAGE, Marks


def described(graph, oids=None, tid=5):
    """`graph` is {oid: the oids it refers to}."""
    return [(oid, tid, 10, b''.join([to.to_bytes(8, 'big') for to in graph[oid]]))
            for oid in sorted(graph if oids is None else oids)]


def reached(graph, roots):
    found, todo = set(), list(roots)
    while todo:
        oid = todo.pop()
        if oid in graph and oid not in found:
            found.add(oid)
            todo += graph[oid]
    return found


@pytest.fixture
def marks():
    with closing(Marks()) as marks:
        yield marks


def unreached(marks):
    return {oid for oid, _, _ in marks.unreached()}


@pytest.mark.parametrize('seed', range(20))
def test_random_graphs(marks, seed):
    """Of objects that come in several parts, as from several storages, and are written again."""
    rnd = random.Random(seed)
    far = rnd.choice([100, 3 * PAGE, 1 << 62])
    oids = [0, *{rnd.randrange(1, far) for _ in range(300)}]
    graph = {oid: rnd.choices(oids, k=rnd.choice([0, 0, 1, 2, 5])) + [far + 1] for oid in oids}
    for part in range(3):
        marks.find(described(graph, oids[part::3]))
    again = {oid: rnd.choices(oids, k=2) for oid in rnd.sample(oids, rnd.choice([0, 3]))}
    marks.write(described(again))
    assert marks.reach(0) and not marks.reach(far + 1)
    marks.follow()
    both = {oid: graph[oid] + again.get(oid, []) for oid in oids}
    kept = reached(both, [0, *again])
    assert unreached(marks) == set(oids) - kept
    assert all((tid, size) == (5, 10) for _, tid, size in marks.unreached())
    assert not list(marks.missed())


@pytest.mark.parametrize('step', [1, -1])
def test_long_lists(marks, step):
    """Up and down, through many pages."""
    count = 20 * PAGE
    marks.find(described({oid: [(oid + step) % count] for oid in range(count)}))
    marks.reach(0)
    marks.follow()
    assert not unreached(marks)


def test_revisions_of_one_object_in_one_chunk(marks):
    marks.find(described({oid: [] for oid in range(5)}))
    marks.write(described({1: [2]}, tid=6) + described({1: [3]}, tid=7))
    marks.follow()
    assert unreached(marks) == {0, 4}


def test_what_is_reached_after_it_was_collected_is_missed(marks):
    marks.find(described({0: [], 1: [2], 2: [], 3: []}))
    marks.reach(0)
    marks.follow()
    marks.collect([1, 2, 3])
    assert not unreached(marks) and not list(marks.missed())
    marks.write(described({0: [1]}))
    marks.follow()
    assert list(marks.missed()) == [1]          # what it refers to is known once it is there
    marks.write(described({1: [2]}))
    marks.follow()
    assert list(marks.missed()) == [2]


def test_what_is_collected_although_it_is_reached_is_missed(marks):
    marks.find(described({0: [1], 1: []}))
    marks.reach(0)
    marks.follow()
    marks.collect([1])
    assert list(marks.missed()) == [1]


def test_all_objects_of_some_pages_are_kept(marks):
    """With what they refer to elsewhere."""
    marks.find(described({1: [PAGE], 2: [], PAGE: [], PAGE + 1: []}))
    marks.collect([2, PAGE + 1])
    marks.keep(PAGE)
    marks.follow()
    assert not unreached(marks) and list(marks.missed()) == [2]


def test_the_work_after_a_deletion_does_not_grow_with_the_database():
    def lines_executed(pages):
        events, previous = [], sys.gettrace()

        def trace(frame, event, argument):
            events.append(frame.f_globals.get('__name__'))
            return trace
        with closing(Marks()) as marks:
            marks.find(described({number * PAGE: [] for number in range(pages)}))
            marks.collect([PAGE])
            marks.write(described({0: [PAGE]}))
            sys.settrace(trace)
            try:
                marks.follow()
                assert list(marks.missed()) == [PAGE]
            finally:
                sys.settrace(previous)
        return events.count(Marks.__module__)
    assert lines_executed(1000) == lines_executed(10)
