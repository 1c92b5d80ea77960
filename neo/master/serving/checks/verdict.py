"""Which copies are wrong, given their digests (docs/design/copies.md)."""
from collections import Counter

from ....protocol.packets import Digest
from ....protocol.types import MAX_TID

NOTHING: dict = {}
Origins = dict[str, dict[str, tuple[int, int]]]     # storage -> source -> tids copied from it
Digests = dict[str, tuple[int, bytes]]              # storage -> count and digest


def verdict(answers: dict[str, Digest.Answer], reference: str | None = None,
            origins: Origins = NOTHING, span: tuple[int, int] = (0, MAX_TID)) -> set[str] | None:
    """Return the storages whose digest of one range is wrong, or None if that is undecidable.

    The reference is correct, or else the majority of the intact copies.  A copy that was replicated
    from another is no independent witness: `origins` says what was replicated, and `span` has the
    first and last tid of the range.
    """
    found = whole = {id: (answer.count, answer.digest) for id, answer in answers.items()
                     if not answer.broken}
    if not whole:
        return None
    if reference in whole:
        right = whole[reference]
    else:
        whole = _witnesses(found, origins, *span)
        right, votes = Counter(whole.values()).most_common(1)[0]
        # A copy with fewer records than a corrupt one is no better.
        lost = any(answer.broken and answer.count > right[0] for answer in answers.values())
        if 2 * votes <= len(whole) or lost:
            return None
    return {id for id in answers if found.get(id) != right}


def _witnesses(found: Digests, origins: Origins, first: int, last: int) -> Digests:
    """Keep only one of the equal copies that came from each other or from a common source."""
    sources = {id: {id, *[other for other, (since, upto) in origins.get(id, NOTHING).items()
                          if since <= last and first <= upto]} for id in found}
    witnesses: Digests = {}
    for id, content in found.items():
        if not any(content == there and sources[id] & sources[other]
                   for other, there in witnesses.items()):
            witnesses[id] = content
    return witnesses
