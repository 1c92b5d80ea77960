"""A set of names in a medium, which also works where nothing may be deleted."""
from .interface import Medium

CLEARED = b'cleared\n'          # in the file of a mark that could not be removed


class Marks:
    """Each name is an empty file in the `folder`."""

    def __init__(self, medium: Medium, folder: str = '') -> None:
        self._medium, self._folder = medium, folder

    def read(self) -> set[str]:
        return {file.name.rpartition('/')[2] for file in self._medium.files(self._folder)
                if file.size != len(CLEARED)}

    def __contains__(self, name: str) -> bool:
        try:
            return self._medium.stat(self._path(name)).size != len(CLEARED)
        except FileNotFoundError:
            return False

    def add(self, name: str) -> None:
        self._medium.put(self._path(name))

    def remove(self, name: str) -> None:
        try:
            self._medium.remove(self._path(name))
        except PermissionError:
            self._medium.put(self._path(name), CLEARED)

    def _path(self, name: str) -> str:
        return self._folder + '/' + name if self._folder else name
