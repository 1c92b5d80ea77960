"""Runs blocking code, such as the procedures of neo.client, in a simulation without threads."""
from collections.abc import Callable, Generator
from contextlib import suppress
from typing import Any

from greenlet import getcurrent, greenlet

Wait = Callable[[Any], Any]


class CutOff(BaseException):
    """Simulates an interrupt, or the exit of the process."""


def wait(wanted: Any) -> Any:
    """Wait for an operation, and return its result; or sleep for a number of seconds."""
    scheduler = getcurrent().parent
    assert scheduler is not None, 'only the function of `in_turns` can wait'
    return scheduler.switch(wanted)


def in_turns(function: Callable[[Wait], Any]) -> Generator[Any, Any, Any]:
    """Run `function(wait)` as a generator of an Application, which yields what it waits for."""
    thread = greenlet(function)
    try:
        wanted = thread.switch(wait)
        while not thread.dead:
            resume: Callable[[Any], Any] = thread.switch
            try:
                answer = yield wanted
            except Exception as error:
                resume = thread.throw
                answer = error
            thread.parent = getcurrent()
            wanted = resume(answer)
        return wanted
    finally:
        while thread:                   # nobody will answer any more
            thread.parent = getcurrent()
            with suppress(CutOff):
                thread.throw(CutOff)


def follow(wait: Wait, generator: Generator[Any, Any, Any]) -> Any:
    """Run a simulation generator from such a thread, and return its result."""
    result, error = None, None
    while True:
        try:
            wanted = generator.send(result) if error is None else generator.throw(error)
        except StopIteration as end:
            return end.value
        result = error = None
        try:
            result = wait(wanted)
        except Exception as failed:
            error = failed
        except BaseException:
            generator.close()
            raise
