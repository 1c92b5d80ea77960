"""How the primary is found among several masters."""
import random
import re

import pytest

from neo.cluster.nodes import events
from neo.cluster.nodes.discovery import TIMER, Seek
from neo.cluster.nodes.node import Node
from neo.protocol import limits
from neo.protocol.packets import MastersKnown
from neo.protocol.types import NO_LIST

A, B, C = ('a', 1), ('b', 2), ('::1', 3)


class Seeker(Node):
    """A node that does nothing but seek, and what it does."""

    def __init__(self, *masters):
        super().__init__(random.Random(1))
        self.seek = Seek(masters)
        self.pauses, self.lines, self.tried = [], [], []
        self.resolved = []
        self.now = 1000.0
        self.seek.connect(self)
        self.effects()

    def effects(self):
        for effect in self.ready().effects:
            if type(effect) is events.Connect:
                self.tried.append(effect.address)
            elif type(effect) is events.Resolve:
                self.resolved += effect.addresses
            elif type(effect) is events.Log:
                self.lines.append(effect.message)
            else:
                assert type(effect) is events.SetTimer and effect.name == TIMER
                self.pauses.append(round(effect.at - self.now, 3))

    def fail(self, reason='refused', times=1):
        for _ in range(times):
            self.seek.failed(self, reason)
            self.effects()
            self.now += self.pauses[-1]
            self.seek.connect(self)
            self.effects()


def test_all_masters_are_tried_by_turns():
    seeker = Seeker(A, B, C)
    seeker.fail(times=6)
    assert seeker.tried == [A, B, C, A, B, C, A]


def test_the_other_masters_are_looked_up_once_at_the_start() -> None:
    seeker = Seeker(A, B, C, ('a', 4))
    assert seeker.resolved == [B, C]
    seeker.fail(times=6)
    assert seeker.resolved == [B, C]


def test_there_is_a_pause_after_each_round_and_they_grow():
    seeker = Seeker(A, B)
    seeker.fail(times=16)
    assert seeker.pauses[0::2] == [0] * 8
    assert seeker.pauses[1:6:2] == [.1, .2, .4]
    assert seeker.pauses[-1] == limits.RECONNECT_DELAY_MAX


def test_one_that_was_found_and_is_lost_is_sought_without_delay():
    seeker = Seeker(A, B)
    seeker.fail(times=9)
    assert seeker.seek.address == B
    seeker.seek.found()
    assert seeker.seek.since is None and seeker.seek.address == B
    seeker.fail('lost', times=2)
    assert seeker.tried[-2:] == [A, B] and seeker.pauses[-2:] == [0, limits.RECONNECT_DELAY]


def test_one_line_until_the_trouble_is_another():
    seeker = Seeker(A, C)
    seeker.fail('refused', times=6)
    assert seeker.lines == ['no primary master at a:1: refused; [::1]:3: refused; trying again']
    seeker.fail('not ready', times=6)
    assert seeker.lines[1:] == [
        'no primary master at a:1: not ready; [::1]:3: not ready; trying again']
    seeker.seek.found()
    seeker.fail('not ready', times=2)
    assert len(seeker.lines) == 3


def test_daemons_say_it_again_more_and_more_rarely():
    seeker = Seeker(A)
    seeker.seek = Seek([A], remind=True)
    seeker.seek.connect(seeker)
    seeker.effects()
    said = []
    for _ in range(200):
        seeker.fail('refused')
        said += [seeker.now - 1000] * (len(seeker.lines) - len(said))
    pauses = [after - before for before, after in zip(said, said[1:])]
    # As far as the pauses between two attempts allow.
    for pause, wanted in zip(pauses, (5, 10, 20, 40, 80, 160)):
        assert wanted - .1 < pause < wanted + limits.RECONNECT_DELAY_MAX + .1
    assert seeker.lines[0] == 'no primary master at a:1: refused; trying again'
    assert re.fullmatch(r'no primary master at a:1: refused \(for [5-7] s\); trying again',
                        seeker.lines[1])


@pytest.mark.parametrize('found', [False, True])
def test_since_when_it_is_missed(found):
    seeker = Seeker(A, B)
    if found:
        seeker.seek.found()
        seeker.now += 100
    seeker.fail('it is not the primary')
    seeker.now += 12
    assert seeker.seek.waiting(seeker.now) == (
        'no primary master at a:1: it is not the primary; b:2: not asked yet (for 12 s)')


# -- who there is, and who leads ----------------------------------------------------------------
def known(*masters, primary=None):
    return MastersKnown(masters, masters[0], primary, NO_LIST)


def test_who_knows_one_of_them_is_told_of_the_others():
    seeker = Seeker(A)
    seeker.seek.learn(known(A, B, C))
    seeker.fail(times=3)
    assert seeker.tried == [A, B, C, A] and seeker.pauses == [0, 0, limits.RECONNECT_DELAY]


def test_the_primary_is_asked_next():
    seeker = Seeker(A, B, C)
    seeker.seek.learn(known(A, B, C, primary=C))
    seeker.fail(times=3)
    assert seeker.tried == [A, C, B, C]         # each of them once before the next pause


def test_two_that_send_on_to_each_other_hide_no_third_one():
    seeker = Seeker(A, B, C)
    for _ in range(6):
        seeker.seek.learn(known(A, B, C, primary=B if seeker.seek.address == A else A))
        seeker.fail()
    assert set(seeker.tried[:3]) == set(seeker.tried[3:6]) == {A, B, C}


def test_one_that_is_about_to_lead_is_asked_again_first():
    seeker = Seeker(A, B, C)
    for _ in range(3):
        seeker.seek.learn(known(A, B, C, primary=B))
        seeker.fail()
    assert seeker.tried == [A, B, C, B]


def test_what_was_given_is_never_forgotten():
    seeker = Seeker(A)
    for port in range(1, 60):
        seeker.seek.learn(known(('x', port), ('y', port)))
    assert seeker.seek.masters[0] == A and seeker.seek.masters[-1] == ('y', 59)
    assert len(seeker.seek.masters) == 1 + limits.MAX_MASTERS
