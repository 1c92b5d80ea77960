"""The fields that NEO 2.2 and 2.3 lack, read from their messages (see `FromText`).

Those releases also look for these phrases, and relay only the text: messages must keep them."""
import re


def unreadable_oid(message: str) -> int | None:
    match = re.match('object (0x[0-9a-f]{1,16}) at 0x[0-9a-f]+: ', message)
    return int(match[1], 16) if match else None


def lacks_files(condition: str) -> bool:
    return 'files of large values are missing, unreadable or too short' in condition


def awaits_start(reason: str) -> bool:
    return 'for `neoctl start`' in reason


def is_in_use(problem: str) -> bool | None:
    if 'a migration did not finish, and applications have committed since' in problem:
        return True
    return False if 'a migration has not finished: keep the applications' in problem else None


def is_importing(obstacle: str) -> bool:
    return obstacle == 'an import or a restore has not finished'


def is_transient(obstacle: str) -> bool:
    return 'the change to a standby is' in obstacle or 'the upgrade is finalized' in obstacle
