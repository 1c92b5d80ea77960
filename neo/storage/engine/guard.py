"""What a database raises becomes an EngineError, at the border of the engine."""
from functools import wraps

from .interface import METHODS

READS = {'current', 'currents', 'earlier', 'find', 'free_space', 'get', 'history', 'last_oid',
         'last_tid', 'load', 'locked', 'measure', 'metadata_tids', 'missing', 'outlines',
         'possible_blobs', 'recorded', 'records', 'revisions', 'small', 'space', 'tid_of', 'told',
         'transactions', 'unindexed', 'unused', 'index_block', 'index_keys', 'serials',
         'defer_index', 'sizes'}


def guard(engine):
    """Decorator of a SqlEngine."""
    for name in METHODS | {'release', 'lost_files', 'affordable', 'wait_until_writable'}:
        guarded = _guarded_read if name in READS else _guarded
        setattr(engine, name, guarded(getattr(engine, name)))
    return engine


def _guarded(method):
    @wraps(method)
    def guarded(self, *args):
        try:
            return method(self, *args)
        except (self.Error, OSError) as error:
            raise self._failure(error) from error
    return guarded


def _guarded_read(method):
    """The same for a call that changes nothing: it may be the only one that is harmed."""
    @wraps(method)
    def guarded(self, *args):
        try:
            return method(self, *args)
        except (self.Error, OSError) as error:
            raise (self._broken(error, None) if self._survives(error)
                   else self._failure(error)) from error
    return guarded
