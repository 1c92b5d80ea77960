"""Empty files that record a yes or no, also where the credentials cannot delete."""
from .directory import Directory

CLEARED = b'cleared\n'          # in the file of a flag that could not be removed


def is_set(directory: Directory, name: str) -> bool:
    try:
        return directory.medium.stat(name).size != len(CLEARED)
    except FileNotFoundError:
        return False


def change(directory: Directory, name: str, value: bool) -> None:
    """Set or clear a flag durably."""
    if value == is_set(directory, name):
        return
    if value:
        directory.medium.put(name)
    else:
        try:
            directory.medium.remove(name)
        except PermissionError:
            directory.medium.put(name, CLEARED)
    directory.sync()
