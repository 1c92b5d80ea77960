"""The commands of neoctl, one class each.  `base/command.py` says how to write the class, and
docs/contributing.md, "Add a command or an option", which other files a command needs.

Every run of neoctl imports all these modules, also where ZODB is not installed.  So they import
the client, and whatever else is slow to load, only inside the functions that use it.
"""
