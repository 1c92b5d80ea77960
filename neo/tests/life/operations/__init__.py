"""What can happen to a site.  Importing a module registers its operations."""
from . import backups, commits, history, machines, readers, standby

__all__ = ['backups', 'commits', 'history', 'machines', 'readers', 'standby']
