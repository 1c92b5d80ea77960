"""Repairs for the console of an application: see docs/investigate.md and docs/troubleshooting.md.

They load the application's classes, so no tool of NEO imports them.  Each commits by itself, and
raises RepairError rather than report a result that it has not checked.
"""
from .folders import RebuiltFolder, rebuild_folder
from .objects import recover_item, replace_file, replace_object
from .transactions import RepairError
from .trees import Rebuilt, rebuild_btree

__all__ = ['Rebuilt', 'RebuiltFolder', 'RepairError', 'rebuild_btree', 'rebuild_folder',
           'recover_item', 'replace_file', 'replace_object']
