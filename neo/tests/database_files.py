"""The files and the directory of an SQLite database."""
import shutil
from contextlib import suppress
from pathlib import Path


def remove(path: Path) -> None:
    if path.is_dir():
        shutil.rmtree(path)
    else:
        path.unlink()


def large_paths(database: Path | str) -> list[Path]:
    return sorted(Path('%s-large' % database).glob('*/*'))


def large_bytes(database: Path | str) -> int:
    """Return the disk space that the large values take."""
    total = 0
    for path in large_paths(database):
        with suppress(FileNotFoundError):
            total += path.stat().st_blocks * 512
    return total
