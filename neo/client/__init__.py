"""The client: a ZODB storage inside the application.

`Storage` is what applications use; `core` below it is plain Python without I/O.
"""
from ..platforms import IS_WINDOWS, NOT_ON_WINDOWS

if IS_WINDOWS:
    # ZConfig would bury an ImportError in a message about its schema.
    raise RuntimeError(NOT_ON_WINDOWS % "NEO's client")
