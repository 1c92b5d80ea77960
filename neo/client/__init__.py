"""The client: a ZODB storage inside the application.

`Storage` is what applications use; `core` below it is plain Python without I/O.
"""
from ..platforms import IS_WINDOWS, NOT_ON_WINDOWS

if IS_WINDOWS:
    raise ImportError(NOT_ON_WINDOWS % "NEO's client")
