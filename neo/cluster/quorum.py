"""How many voters have to agree: `(voters, how many of them)`, and who does (docs/architecture.md,
"Who may serve")."""
from collections.abc import Collection

Quorum = tuple[Collection[str], int]


def all_of(voters: Collection[str]) -> Quorum:
    """For a table that begins a history."""
    return voters, len(voters)


def majority(voters: Collection[str]) -> Quorum:
    """To be elected: nobody else can be."""
    return voters, len(voters) // 2 + 1


def half(voters: Collection[str]) -> Quorum:
    """For a table that is to be in force, and to go on leading: no others are a majority."""
    return voters, (len(voters) + 1) // 2


def agree(ids: Collection[str], quorum: Quorum) -> bool:
    """Are these enough?"""
    voters, needed = quorum
    return len(set(ids).intersection(voters)) >= needed
