"""The names and places of an installation."""
from pathlib import PurePosixPath

USER = 'neo'
SERVER_GROUP = 'neo-server'     # reads the site's files; monitoring joins the user's own group
CLUSTER = 'main'
OUT = 'neo-cluster'
DATA = '/var/lib/neo'

ETC = '/etc/neo'
CURRENT = '/opt/neo'            # a link to one of the releases
RELEASES = '/opt/neo-releases'
CLIENTS = ETC + '/clients'      # has a directory for each cluster
CACHES = '/var/cache/neo'       # the same
STORAGE_CONF = CLIENTS + '/%s/storage.conf'

# These are both in the site's directory and in ETC.
VARIABLES = 'neo.env'
SECRET = 'secret'
BACKUP_KEY = 'backup.key'
AWS = 'aws.conf'
NEOCTL_CONF = 'neoctl.conf'
USED_BACKUP = 'used-backup'     # only in the site's directory: the place that was last installed
# These are only in ETC.
MONITOR_CONF = 'monitor.conf'
MONITOR_SECRET = 'monitor.secret'
IF_LOST = 'If it is lost, see "If neo-cluster is lost or stolen" in docs/security.md'

# The systemd unit hides these directories, or makes them read-only.
HIDDEN = '/home', '/root', '/tmp', '/var/tmp', '/run'
READ_ONLY = '/usr', '/boot', '/etc', '/dev', '/proc', '/sys'
# No data may be in these.  An upgrade moves the last two, and `uninstall` deletes them.
UNFIT = *HIDDEN, *READ_ONLY, CURRENT, RELEASES


def is_within(path: str, directories: tuple[str, ...]) -> str | None:
    """Return the first of these directories that contains the path."""
    for directory in directories:
        if PurePosixPath(path).is_relative_to(directory):
            return directory
    return None
