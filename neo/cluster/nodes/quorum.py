"""The safety rules of elections: when a voter grants a term, and how many voters must agree
(docs/architecture.md, "Cluster recovery")."""
from collections.abc import Collection

from ...protocol.packets import RequestTerm

Quorum = tuple[Collection[str], int]    # the voters, and how many of them must agree


def grants_term(request: RequestTerm, term: int, candidate: bytes | None) -> bool:
    """Return whether a voter that has promised `term` to `candidate` grants this request."""
    return request.term > term or (request.term, request.candidate) == (term, candidate)


def all_of(voters: Collection[str]) -> Quorum:
    """Return the quorum for a table that begins a timeline."""
    return voters, len(voters)


def majority(voters: Collection[str]) -> Quorum:
    """Return the quorum for an election: no other candidate can have one too."""
    return voters, len(voters) // 2 + 1


def half(voters: Collection[str]) -> Quorum:
    """Return the quorum to commit a table or to stay primary: the rest is not a majority."""
    return voters, (len(voters) + 1) // 2


def agree(ids: Collection[str], quorum: Quorum) -> bool:
    voters, needed = quorum
    return len(set(ids).intersection(voters)) >= needed
