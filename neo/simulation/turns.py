"""Runs blocking code, such as the packs of neo.client, in a simulation without threads."""
from collections.abc import Callable, Generator
from queue import SimpleQueue
from threading import Thread
from typing import Any

Wait = Callable[[Any], Any]


class CutOff(BaseException):
    """Simulates an interrupt, or the exit of the process."""


def in_turns(function: Callable[[Wait], Any]) -> Generator[Any, Any, Any]:
    """Run `function(wait)` in its own thread, as a generator of an Application; only one thread
    runs at a time.  `wait(operation)` returns the operation's result."""
    asked: SimpleQueue[Any] = SimpleQueue()
    answered: SimpleQueue[Any] = SimpleQueue()
    ended = False

    def wait(wanted: Any) -> Any:
        if ended:
            raise CutOff
        asked.put((wait, wanted))
        result, error = answered.get()
        if error is not None:
            raise error
        return result

    def run() -> None:
        try:
            asked.put((None, function(wait)))
        except BaseException as error:
            asked.put((error, None))

    thread = Thread(target=run, daemon=True)
    thread.start()
    try:
        while True:
            what, wanted = asked.get()
            if what is None:
                return wanted
            if what is not wait:
                raise what
            try:
                answer: tuple[Any, Exception | None] = (yield wanted), None
            except Exception as error:
                answer = None, error
            answered.put(answer)
    finally:
        ended = True                    # nobody will answer any more
        answered.put((None, CutOff()))
        thread.join()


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
