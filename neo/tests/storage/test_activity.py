"""What a storage tells of what it gave to clients."""
from typing import Any

from ...protocol.packets import Conflict, LoadSome, TellActivity, Vote
from .script import TTID, record
from .test_load_some import END


def test_objects_are_counted(script: Any) -> None:
    script.commit(script.a, script.m, TTID, 100, record(2, data=b'22'), record(3, data=b'333'))

    def told() -> tuple[int, int]:
        answer = script.m.ask(TellActivity())
        return answer.objects, answer.read
    assert told() == (0, 0)
    script.a.load(2)
    script.a.load(9)                        # there is none
    assert told() == (1, 2) and told() == (0, 0)
    script.a.ask(LoadSome((2, 3, 9), END, 0))
    assert told() == (2, 5)


def test_who_votes_late_is_told_for_whose_lock_it_had_to_wait(script: Any) -> None:
    script.b.voted(TTID, record(1))
    request = script.a.vote(TTID + 1, record(1))
    assert script.a.answer_to(request) is None
    script.b.abort(TTID)
    answer = script.a.answer_to(request)
    assert (type(answer), answer.behind) == (Vote.Answer, 'C2')
    script.b.vote(TTID + 2, record(1))
    script.m.lock(TTID + 1, 100)
    script.m.unlock(TTID + 1)
    assert script.b.take(Conflict).behind == 'C1'
