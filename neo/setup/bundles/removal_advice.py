"""What `init`, `deploy` and `install` advise about a removed machine."""
import shlex
from pathlib import Path

from .layout import CA, Layout, file_name


def removal_order(layout: Layout, host: str, out: Path) -> list[str]:
    """Return what `init --remove` says.  The layout still has the host."""
    lines = ['If %s still holds data or a vote, drop its nodes before you deploy: see "Remove a'
             ' machine" in docs/operations.md.' % host]
    options = ' --master' * (host in layout.masters)
    if host == layout.backup_host:
        options += ' --backup ' + shlex.quote('%s:%s' % (host, layout.backup))
        lines.append('%s made the backups, in %s: keep them.' % (host, layout.backup_directory))
    return [*lines, alternatives_to_removal(host, options, out) + '.']


def alternatives_to_removal(host: str, options: str, out: Path) -> str:
    return ('To keep %s, run `neoctl init --add %s --dir %s`, and deploy to it first. If it was'
            ' stolen, run `neoctl cert revoke %s --dir %s`, and deploy at once' % (
                host, host + options, shlex.quote(str(out)), file_name(host),
                shlex.quote(str(out / CA))))
