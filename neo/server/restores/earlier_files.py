"""What a restore onto new files says about the earlier ones.  Nothing here does I/O."""
from collections.abc import Collection
from pathlib import Path

from ..backups.admission import ON_ALL_SERVERS
from ..members.membership import View
from ..volume import how_to_return

LONE = ''                       # the host of a server that has no other members
DELETED = 'the earlier files were deleted, because the disk had no room to keep them'
FOREVER = ('THIS CANNOT BE UNDONE: the files may have commits that the backup lacks. To keep them,'
           ' first copy them to another disk')


def hosts_with_commits(view: View, has_data: bool) -> list[str]:
    """Return the hosts whose files may have commits.  A volume also awaits a restore if it has only
    lost the file of its master."""
    return [member.host for member in view.members
            if not member.state.awaits_restore or member.state.last_commit
            or has_data and member.is_running]


def warnings(with_commits: Collection[str], keeps_files: bool) -> list[str]:
    """Return lines for the question.  The files on the hosts `with_commits` have served a site."""
    if not with_commits:
        return []
    if not keeps_files:
        return [FOREVER]
    files = 'the present files'
    if LONE not in with_commits:
        files += ' on ' + ' and '.join(sorted(with_commits))
    return [files + ' may have commits that the backup lacks. The restored site would not have'
            ' them, but the files are kept']


def whereabouts(host: str, aside: Path, can_return: bool) -> str:
    text = 'the earlier files are in %s' % aside
    if can_return:
        text += '. ' + how_to_return(aside)
    if host == LONE:
        return text
    if can_return:
        text += ON_ALL_SERVERS
    return 'on the server %s, %s' % (host, text)
