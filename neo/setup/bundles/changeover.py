"""How far a recovered directory has replaced the old CA (docs/design/setup.md)."""
import json
from dataclasses import asdict, dataclass, field
from pathlib import Path

from ...configuration import certificates
from ...configuration.conf_syntax import UsageError
from ..changes import write_file
from .config_files import ETC
from .layout import CA
from .settings import Sections

FILE = 'changeover.json'


@dataclass
class Changeover:
    """`old_ca` is the ca.crt that the machines had.  `old_files` are the certificate and key that
    each host still presents, by path.  `read` are the hosts whose settings have been taken, and
    `common` the settings that they shared."""
    is_stolen: bool = False
    old_ca: str = ''
    trusts_old_ca: bool = False
    old_files: dict[str, dict[str, str]] = field(default_factory=dict)
    read: list[str] = field(default_factory=list)
    common: Sections = field(default_factory=dict)

    def save(self, out: Path) -> None:
        write_file(str(out / FILE), json.dumps(asdict(self), indent=2).encode(), 0o600)

    def files_of(self, host: str) -> dict[str, str]:
        """Return the host's old certificate and key, unless its peers would refuse them."""
        files = self.old_files.get(host)
        if files and certificates.is_accepted(files[ETC + '/node.crt'], self.old_ca):
            return files
        return {}


def read(out: Path) -> Changeover:
    try:
        return Changeover(**json.loads((out / FILE).read_bytes()))
    except FileNotFoundError:
        return Changeover()
    except (TypeError, ValueError):
        raise UsageError('%s is damaged: restore it from a copy' % (out / FILE))


def trusted(out: Path) -> str:
    """Return the ca.crt for everybody who connects to this directory's cluster."""
    state = read(out)
    # The operator may have copied the file from a machine that trusted both CAs.
    own = (out / CA / 'ca.crt').read_text().replace(state.old_ca, '')
    if state.trusts_old_ca:
        return own + state.old_ca
    return own
