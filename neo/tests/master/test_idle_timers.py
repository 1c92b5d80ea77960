"""What an idle primary costs is mostly its wake-ups."""
from .machines import Machines

LATE = .003                     # seconds by which each wake-up comes after its time


def test_periodic_timers_share_two_wake_ups_a_second() -> None:
    site = Machines()
    site.run(20)
    talk = site.talk
    end = talk.now + 30
    wake_ups = 0
    while talk.now < end:
        due, _ = talk.next_timer()
        if due > talk.now:
            wake_ups += 1
            talk.now = due + LATE
        talk.fire(talk.next_timer()[1])
        site.answer_all()
    assert 60 <= wake_ups <= 66         # some timers of the start are left
