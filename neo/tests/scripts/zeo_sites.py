"""The files of sites on ZEO, below a directory that stands for /."""
from pathlib import Path

from ..ports import closed_port

INCLUDED = '/etc/neo/clients/main/storage.conf'
FILE = '<filestorage 1>\npath $VAR/Data.fs\n%s</filestorage>\n'
CLIENT = '<zeoclient>\nserver 127.0.0.1:8100\nshared-blob-dir on\n</zeoclient>\n'
ZEO = '%%define VAR %s\n<zeo>\naddress 8100\n</zeo>\n%s<runner>\n</runner>\n'
MAIN = '<zodb_db main>\n%smount-point /\n</zodb_db>\n'
ZEO_CONF = ZEO % ('ROOT', FILE % 'blob-dir $VAR/blobs\n')


def port() -> str:
    """Return the reserved port that takes the place of 8100 in all files."""
    return str(closed_port().number)


def write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text.replace('8100', port()))


def write_all(root: Path, files: dict[str, str]) -> None:
    """ROOT in the files stands for `root`."""
    for name, text in files.items():
        write(root / name, text)
        (root / name).write_text((root / name).read_text().replace('ROOT', str(root)))


def pip_site(root: Path, files: dict[str, str], instance: str = 'site/instance',
             environment: str = 'site/.venv', storage: str = CLIENT) -> None:
    write_all(root, {instance + '/etc/zope.conf': MAIN % storage, 'Data.fs': '', 'Old.fs': '',
                     environment + '/bin/runwsgi': '', environment + '/bin/python': '', **files})
