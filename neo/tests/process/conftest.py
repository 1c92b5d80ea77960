"""What can't be run everywhere."""
from .. import former

# An archive of the sources has no history: it lacks the former release.
collect_ignore = [] if former.is_there() else ['test_obsolete_peers.py', 'test_upgrade.py']
