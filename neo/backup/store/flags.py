"""Empty files that record a yes or no, also where the credentials cannot delete."""
from ..medium.marks import Marks
from .directory import Directory


def is_set(directory: Directory, name: str) -> bool:
    return name in Marks(directory.medium)


def change(directory: Directory, name: str, value: bool) -> None:
    """Set or clear a flag durably."""
    if value == is_set(directory, name):
        return
    if value:
        Marks(directory.medium).add(name)
    else:
        Marks(directory.medium).remove(name)
    directory.sync()
