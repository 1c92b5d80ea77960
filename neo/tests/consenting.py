"""Tests that are not about the guard run neoctl with -y, so that it does not count down."""
import re
from typing import Any

MAY_COUNT_DOWN = re.compile(
    r'(--json |-\S+=\S+ |-\S+ \S+ )*'
    r'(truncate|start --force|standby|drill|finalize|retire|release|resume|drop|check|pack'
    r'|blobs (resume|unpin|forget)|set (cluster STARTING_BACKUP|replicas|keep-history'
    r'|collect-every|blob-grace|pack-gc|pack-metadata))( |$)')


def with_yes(*words: Any) -> list[str]:
    """Return these arguments of neoctl, with -y if the command may count down."""
    typed = list(map(str, words))
    return [*typed, '-y'] if MAY_COUNT_DOWN.match(' '.join(typed)) else typed
