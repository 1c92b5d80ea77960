"""The argument parser of all commands."""
import argparse
import re
from collections.abc import Callable
from difflib import get_close_matches
from functools import wraps
from typing import Any, NoReturn

from ..runtime.system.output import declare_result
from .conf_syntax import one_line


class Parser(argparse.ArgumentParser):
    """Says what is wrong in one line."""
    elsewhere: dict[str, str] = {}      # words that are no commands, and what is meant

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        """A command refuses what it does not know itself: it can tell what was meant."""
        namespace, unknown = super().parse_known_args(args, namespace)
        if unknown and ' ' in self.prog:
            self.error('unrecognized arguments: ' + ' '.join(unknown))
        return namespace, unknown

    def exit(self, status: int = 0, message: str | None = None) -> NoReturn:
        if not status:                  # after --help or --version
            declare_result()
        super().exit(status, message)

    def error(self, message: str) -> NoReturn:
        found = re.fullmatch(r'argument (?:COMMAND|WHAT): invalid choice: (.*)'
                             r' \(choose from (.*)\)', message, re.S)
        if found:
            known = {name: name for name in re.findall(r'[\w-]+', found[2])}
            message = unknown(found[1].strip('\''), {**self.elsewhere, **known})
        found = re.match(r'unrecognized arguments: --([\w-]+)', message)
        if found:
            flags = [flag[2:] for flag in self._option_string_actions if flag.startswith('--')]
            message += ''.join([': did you mean --%s?' % name for name in get_close_matches(
                found[1], flags, 1, .65)])
        self.exit(2, '%s: %s (see %s --help)\n' % (
            self.prog.split()[0], one_line(message), self.prog))


def typed(convert: Callable[[str], Any]) -> Callable[[str], Any]:
    """For an argparse.ArgumentParser, which does not show what a ValueError says."""
    @wraps(convert)
    def converted(text: str) -> Any:
        try:
            return convert(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(error)
    return converted


def unknown(word: str, known: dict[str, str]) -> str:
    """What to say of a command that is not one of these words, with what each means.  They are not
    listed: some come later."""
    close = get_close_matches(word.lower(), known, 1)
    return 'there is no command %s%s' % (
        word or "''", ''.join([': did you mean %s?' % known[name] for name in close]))
