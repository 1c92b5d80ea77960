"""What can happen to a site.  Importing a module registers its operations."""
from . import (backups, buckets, collecting, commits, faults, history, holds, machines,
               managed_sites, masters, policies, readers, roaming, standby, unattended, upgrades)

__all__ = ['backups', 'buckets', 'collecting', 'commits', 'faults', 'history', 'holds', 'machines',
           'managed_sites', 'masters', 'policies', 'readers', 'roaming', 'standby', 'unattended',
           'upgrades']
