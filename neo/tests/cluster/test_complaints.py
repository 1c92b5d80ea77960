"""What the log says of strangers."""
from neo.cluster.nodes.log_throttle import Complaints
from neo.protocol.limits import MAX_COMPLAINTS, REMIND_MAX


def test_the_same_is_said_once_a_minute():
    complaints = Complaints()
    assert complaints.is_due(1.0, ('10.0.0.1', 5), False, 'it is mute')
    assert not complaints.is_due(2.0, ('10.0.0.1', 6), False, 'it is mute')     # another port
    assert complaints.is_due(2.0, ('10.0.0.1', 6), True, 'it is mute')          # another node
    assert complaints.is_due(2.0, ('10.0.0.2', 5), False, 'it is mute')
    assert complaints.is_due(2.0, ('10.0.0.1', 5), False, 'it speaks HTTP')
    assert complaints.is_due(1 + REMIND_MAX, ('10.0.0.1', 7), False, 'it is mute')


def test_who_always_says_something_else_does_not_fill_the_log():
    complaints = Complaints()
    said = [complaints.is_due(1 + i / 1000, None, False, str(i)) for i in range(10_000)]
    assert sum(said) == MAX_COMPLAINTS
    assert complaints.is_due(20 + REMIND_MAX, None, False, 'again')
