"""The backup that a site already had when its present cluster was created
(docs/design/setup.md, "A new cluster beside an earlier backup")."""
import shlex
from typing import NamedTuple

from .blob_settings import SCHEME

SUFFIX = '.earlier-backup'      # of the installer's file, in place of that of neo.conf
IMPORTER = ' (neomigrate)'      # ends the name of the only application that may write meanwhile


class EarlierBackup(NamedTuple):
    """`location` is a directory on `host`, or a URL that `host` has the credentials for."""
    host: str
    location: str

    def file_content(self) -> bytes:
        return ('%s\n%s\n' % self).encode()

    def advice(self) -> str:
        disk = '' if self.location.startswith(SCHEME) else ', with its disk mounted'
        return ("this cluster is new, and the site's data may be in the backup %s. To restore it,"
                ' run `neoctl restore --in-place` on %s%s. To start with an empty site instead, run'
                ' `neoctl resume --accept-data` there' % (self.location, self.host, disk))

    def how_to_keep(self, suffix: str) -> str:
        """Return how backups can begin without the loss of this one, whose name gets `suffix`."""
        text = ("Do not delete %s if it still has the earlier site's data. In that case, this"
                ' cluster is not backed up until you ' % self.location)
        if self.location.startswith(SCHEME):
            return text + 'name another prefix with `neoctl init --backup URL`, and deploy'
        present = shlex.quote(self.location)
        kept = shlex.quote(self.location + suffix)
        return text + ('move it aside on %s: `mv -T %s %s && install -d -o neo -m 700 %s`'
                       % (self.host, present, kept, present))
