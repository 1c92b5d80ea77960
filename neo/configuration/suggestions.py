"""Guesses which command or option was meant by an unknown word.

People run a suggestion without reading its help.  So one that can destroy data is made only for a
typo of its name, and none is ever the opposite of the word.
"""
from collections.abc import Iterable
from difflib import SequenceMatcher
from typing import NamedTuple

SIMILAR = 0.8                   # the least ratio of difflib between two words that look alike
SHORTEST = 3                    # letters: anything shorter is one typo away from too many names
LONG_NAME = 6                   # letters: such a name is recognizable without its first one
REVERSING_PREFIXES = 'un', 're', 'de', 'dis', 'no-', 'no'
OPPOSITES = ('include', 'exclude'), ('upstream', 'downstream'), ('start', 'stop')

BACKUP = 'the program neobackup'
MIGRATE = 'the program neomigrate'
# The words that people try in each program, and what does the job.
INSTEAD = {
    'neoctl': {'backup': BACKUP, 'dump': BACKUP, 'snapshot': BACKUP,
               'migrate': MIGRATE, 'import': MIGRATE, 'export': MIGRATE, 'copy': MIGRATE,
               'verify': '`neobackup --check` for a backup, or `neomigrate --verify` for a copy',
               'dangling': 'inspect --dangling', 'fsck': 'inspect --dangling', 'help': '--help'},
    'neobackup': {'migrate': MIGRATE, 'import': MIGRATE, 'verify': '--check'},
    'neomigrate': {'backup': BACKUP, 'restore': BACKUP}}
# The commands of neoctl that people try in other programs.  `start` and `stop` are not among them:
# given to a daemon, they mean that process rather than the cluster.
NEOCTL_COMMANDS = {
    'status': 'print summary',
    **{name: name for name in ('pack', 'truncate', 'inspect', 'drain', 'drop', 'tweak', 'deploy')}}
# What an operator means who gives these commands an argument that they do not take.
SURPLUS = {'neoctl restore': 'the program neobackup, with --restore'}


class Candidate(NamedTuple):
    name: str                   # what the word is compared with
    suggestion: str             # what to type
    is_destructive: bool = False


def in_other_program(program: str, word: str) -> str | None:
    """Return what to use for this word, which is no command of `program`, or None."""
    if program != 'neoctl' and word in NEOCTL_COMMANDS:
        return '`neoctl %s`' % NEOCTL_COMMANDS[word]
    return INSTEAD.get(program, {}).get(word)


def other_programs(program: str) -> list[Candidate]:
    return [Candidate(word, meant) for word, meant in INSTEAD.get(program, {}).items()]


def closest(word: str, candidates: Iterable[Candidate]) -> str | None:
    """Return the suggestion of the candidate that was probably meant, or None."""
    word = word.lower().replace('_', '-')
    ranked = sorted(candidates, key=lambda it: _similarity(word, it.name), reverse=True)
    if not ranked:
        return None
    if ranked[0].name == word:
        return ranked[0].suggestion
    # If the best match is the opposite, a worse one is not what was meant either.
    if _is_opposite(word, ranked[0].name):
        return None
    allowed = [it for it in ranked if not _is_opposite(word, it.name)]
    harmless = [it for it in allowed if not it.is_destructive]
    # `stat` is more likely short for `status` than a typo of `start`.
    matches = [it for it in harmless if _is_abbreviation(word, it.name)]
    matches += [it for it in allowed if _is_typo(word, it.name)]
    matches += [it for it in harmless if _similarity(word, it.name) >= SIMILAR]
    matches += [it for it in harmless if _is_part(word, it.name)]
    if not matches:
        return None
    return matches[0].suggestion


def _similarity(word: str, name: str) -> float:
    return SequenceMatcher(None, name, word).ratio()


def _is_abbreviation(word: str, name: str) -> bool:
    return len(word) > 1 and name.startswith(word)


def _is_part(word: str, name: str) -> bool:
    """Return whether the name has these whole words, as `blob-store` has `store`."""
    return len(word) >= SHORTEST and '-%s-' % word in '-%s-' % name


def _is_typo(word: str, name: str) -> bool:
    """Return whether one letter is missing, extra or wrong, or two neighbors are swapped."""
    if len(word) < SHORTEST:
        return False
    same = 0
    while same < min(len(word), len(name)) and word[same] == name[same]:
        same += 1
    typed = word[same:]
    expected = name[same:]
    if typed == expected[:2][::-1] + expected[2:]:
        return True
    if not same and len(name) < LONG_NAME:      # `back` and `crop` are words of their own
        return False
    return typed == expected[1:] or typed[1:] in (expected, expected[1:])


def _is_opposite(word: str, name: str) -> bool:
    if name.startswith('no-') and not word.startswith(('no', 'without', 'skip')):
        return not _is_typo(word, name)         # `--with-history`
    for one, other in OPPOSITES:
        if (one in word and other in name) or (other in word and one in name):
            return True
    return _reverses(word, name) or _reverses(name, word)


def _reverses(longer: str, base: str) -> bool:
    """Return whether `longer` is like `base` with a prefix such as `un`."""
    for prefix in REVERSING_PREFIXES:
        if longer.startswith(prefix) and not base.startswith(prefix):
            likeness = _similarity(longer.removeprefix(prefix), base)
            if likeness >= SIMILAR and likeness > _similarity(longer, base):
                return True
    return False
