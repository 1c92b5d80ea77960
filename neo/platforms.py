"""Which parts of NEO run on which operating systems (docs/design/portability.md)."""
import sys

IS_LINUX = sys.platform == 'linux'
IS_WINDOWS = sys.platform == 'win32'

NEEDS_LINUX = '%s needs Linux: run it in a Linux container or virtual machine'
NOT_ON_WINDOWS = '%s does not run on Windows: use WSL or a Linux container'
SERVERS = 'neomaster', 'neostorage', 'neoadmin', 'neosimple', 'neoserver'


def exit_if_unsupported(command: str) -> None:
    if IS_WINDOWS:
        sys.exit(NOT_ON_WINDOWS % command)
    if command in SERVERS and not IS_LINUX:
        sys.exit(NEEDS_LINUX % command)
