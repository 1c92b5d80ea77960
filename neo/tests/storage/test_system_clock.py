"""What a storage tells its master when the system's clock has stepped."""
from neo.cluster.nodes.system_clock import LASTING
from neo.protocol.packets import RequestTerm

from .script import CANDIDATE, Script

HOUR = 3600.0


def test_a_new_term_learns_of_a_step_once_it_has_lasted() -> None:
    script = Script()
    master = script.join()
    script.node.system_clock.observe(script.now, HOUR)
    assert master.ask(RequestTerm(1, CANDIDATE)).followed == 0
    script.node.system_clock.observe(script.now + LASTING, HOUR)
    answer = master.ask(RequestTerm(2, CANDIDATE))
    assert (answer.clock, answer.followed) == (script.now, HOUR)
