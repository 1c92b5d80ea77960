"""The order in which a plan is executed."""
from typing import Any

import pytest

from ...restoring.procedure import Method, Plan, Target, execute


class Recorder(Target):
    """A target that lists the steps, and is its own copier."""

    def __init__(self) -> None:
        super().__init__(self)
        self.steps: list[str] = []

    def consent(self, plan: Plan) -> None:
        self.steps.append('consent')

    def remove(self, plan: Plan) -> None:
        self.steps.append('remove')

    def destination(self, source: Any) -> Any:
        raise NotImplementedError

    def copy(self, point: Any, kept: int, *_: Any) -> str:
        self.steps.append('copy')
        return 'copied after %d' % kept

    def result_without_copy(self, plan: Plan) -> str:
        return 'not copied'


@pytest.mark.parametrize('method, risks, steps', [
    (Method.NOTHING, (), []),
    (Method.COPY, (), ['copy']),
    (Method.COPY, ('a doubt',), ['consent', 'copy']),
    (Method.ROLL_BACK, ('a loss',), ['consent', 'remove']),
    (Method.APPEND, ('a loss',), ['consent', 'remove', 'copy']),
    (Method.ERASE, ('a loss',), ['consent', 'remove', 'copy'])])
def test_nothing_happens_before_the_consent(method: Method, risks: tuple[str, ...],
                                            steps: list[str]) -> None:
    target = Recorder()
    report = execute(Plan(target, None, method, kept=7, risks=risks), target.consent)
    assert target.steps == steps
    assert report.result == ('copied after 7' if 'copy' in steps else 'not copied')
