"""What can happen to a site.  Importing a module registers its operations."""
from . import (backups, buckets, collecting, commits, history, machines, masters, policies, readers,
               roaming, standby, upgrades)

__all__ = ['backups', 'buckets', 'collecting', 'commits', 'history', 'machines', 'masters',
           'policies', 'readers', 'roaming', 'standby', 'upgrades']
