"""What can happen to a site.  Importing a module registers its operations."""
from . import (abandoned, backups, buckets, collecting, commits, copied_files, faults, full_backups,
               full_disks, history, holds, machines, managed_sites, masters, policies, readers,
               roaming, standby, unattended, upgrades)

__all__ = ['abandoned', 'backups', 'buckets', 'collecting', 'commits', 'copied_files', 'faults',
           'full_backups', 'full_disks', 'history', 'holds', 'machines', 'managed_sites', 'masters',
           'policies', 'readers', 'roaming', 'standby', 'unattended', 'upgrades']
