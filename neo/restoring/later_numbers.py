"""Whether the site has moved on from a numbered backup, such as /backup/1, to a later number
(docs/design/restores.md, "Earlier clusters")."""
from collections.abc import Callable

from ..backup.access import Access
from ..backup.store.directory import Directory
from ..backup.store.file_format import Name
from ..cluster.ids import tid_text
from ..history.errors import reason
from .backups import UNREADABLE, Backups, sources_of
from .places import numbered_after


def later_backup(location: str, backups: Backups, notify: Callable[[str], None]) -> str:
    """Describe the site's backup with the highest number above this one, or return ''."""
    others, are_listed = numbered_after(location, backups.access)
    for other in others:
        try:
            last = _last_tid(other, backups.access)
        except FileNotFoundError:
            continue
        except UNREADABLE as error:
            if are_listed:
                return '%s has a later number, and cannot be read (%s)' % (other, reason(error))
            notify('cannot see whether %s has a later backup: %s' % (other, reason(error)))
            continue
        if last and _may_succeed(other, last, backups.directory(location), backups.access):
            return '%s has a later number, and a backup up to %s' % (other, tid_text(last))
    return ''


def _last_tid(location: str, access: Access) -> int:
    """The names of the files can be read without the key."""
    with access._replace(key_file=None).opened(location) as directory:
        names = filter(None, map(Name.parse, directory.medium.names()))
        return max([name.last for name in names], default=0)


def _may_succeed(location: str, last: int, own: Directory, access: Access) -> bool:
    """A backup that is damaged, or has another key, may well be the one that is needed."""
    own_last = max([name.last for name in own.intact], default=0)
    if last < own_last:                 # as after a drill, while production went on in this one
        return False
    try:
        with access.opened(location) as other:
            other.inspect()
            if other.any_file is None or own.any_file is None:
                return True
            if not other.damaged and not any(it.complete or it.problem for it in other.branches):
                return False            # its first backup has not finished
            if other.any_file.cluster_id == own.any_file.cluster_id:
                return last > own_last  # or it is a copy
            is_restored_from_own = own.any_file.cluster_id in sources_of(other)
            return is_restored_from_own or other.any_file.cluster == own.any_file.cluster
    except UNREADABLE:
        return True
