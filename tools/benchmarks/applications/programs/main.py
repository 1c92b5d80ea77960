"""The process of an application.  It reads commands, and answers each with a line of JSON."""
import json
import os
import sys
from importlib import import_module
from typing import TYPE_CHECKING

from ..settings import Settings

if TYPE_CHECKING:
    from .application import Application


def load(settings: Settings) -> 'Application':
    """Import the application before ZODB, so that it can apply gevent's patches first."""
    module, _, name = settings.application.partition(':')
    factory = getattr(import_module('.' + module, __package__), name)
    return factory(settings, **settings.arguments)


def main() -> None:
    # Whatever a library prints goes to the log.
    answers = os.fdopen(os.dup(sys.stdout.fileno()), 'w')
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())
    application = load(Settings.from_environment())
    commands = {
        'populate': application.populate,
        'prepare': application.prepare,
        'run': application.run,
        'check': application.check,
    }
    for line in sys.stdin:
        answer = commands[line.strip()]()
        print(json.dumps(answer), file=answers, flush=True)


if __name__ == '__main__':
    main()
