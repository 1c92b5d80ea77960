"""`<NEOStorageFromEnvironment/>`: a storage whose settings are the variables `NEO_<KEY>`.

A zope.conf cannot do that by itself, because `$(NAME)` has no default for an optional key.
"""
import logging
import os
import re
from collections.abc import Mapping
from typing import Any

from ZConfig import ConfigurationError
from ZODB.config import BaseConfig

from ..cluster.addresses import USUAL_CLUSTER, with_master_port
from ..cluster.quotes_and_comments import plain, understood
from ..cluster.table.incomplete import ACCEPT, incomplete_in
from ..protocol.packets import DescribeSite
from ..protocol.types import Incomplete
from .exception import NEOStorageError, RequestRefused
from .Storage import Storage
from .uri import section

# These have the same variables as for the daemons, to which NEO_NAME is the name of a node.
RENAMED = {'master_nodes': 'masters', 'name': 'cluster'}
MASTERS = 'master_nodes', 'other-masters'
# These differ from the defaults of `<NEOStorage>`.  Containers come in replicas, and a request must
# see what another replica has saved.
DEFAULTS = {'name': USUAL_CLUSTER, 'server-sync': 'true'}
# Plone's image has this variable.  A site sets it for its move to NEO.
RELSTORAGE_READ_ONLY = 'RELSTORAGE_READ_ONLY'
FINISH_MOVE = ('Keep RELSTORAGE_DSN until the migration reports that the cluster has all'
               ' transactions')

logger = logging.getLogger('neo.client')


def variable(key: str) -> str:
    """Return the name of the variable for this key of `<NEOStorage>`."""
    return 'NEO_' + RENAMED.get(key, key).upper().replace('-', '_')


def options(environment: Mapping[str, str], keys: Mapping[str, str] = {}) -> dict[str, Any]:
    """Return the arguments of Storage.  An empty variable counts as not set.  The section's own
    `keys` apply where no variable is set."""
    known = dict(section())
    if unknown := sorted(keys.keys() - known.keys()):
        raise ConfigurationError('%r is not a key of <NEOStorageFromEnvironment>' % unknown[0])
    defaults = {**DEFAULTS, **keys}
    found = {}
    for key, info in known.items():
        name = variable(key)
        text = environment.get(name, '').strip()
        if key == 'wait' and re.fullmatch(r'[0-9.]+', plain(text)):
            logger.info('%s is ignored: a number is how long a storage node waits for its database'
                        ' server. For applications, set NEO_WAIT_TIMEOUT', name)
            text = ''
        if not text and key in defaults:
            name = key
            text = defaults[key]
        if text:
            try:
                if key in MASTERS:
                    text = understood(with_master_port, text)
                found[info.attribute] = info.datatype(text)
            except ValueError as error:
                raise ConfigurationError('%s: %s' % (name, error)) from None
        elif info.minOccurs:
            raise ConfigurationError('the environment variable %s is required. %s'
                                     % (name, ' '.join(info.description.split())))
    return found


def check_has_site(storage: Storage, environment: Mapping[str, str]) -> None:
    """Refuse a cluster to which the site has not finished moving.  Zope commits when it starts,
    which would fork the site.  A container that fails to start replaces no running one."""
    read_only = environment.get(RELSTORAGE_READ_ONLY, '').strip().lower()
    if not read_only:
        return
    try:
        report = storage.internals.ask(DescribeSite()).report
    except RequestRefused:
        return                          # an older release records no migration
    if incomplete_in(report) is Incomplete.MIGRATION:
        raise NEOStorageError('the application cannot start, because the migration into the cluster'
                              ' has not finished. %s. %s' % (FINISH_MOVE, ACCEPT))
    if read_only in ('1', 'true', 'yes', 'on') and not report.last_tid:
        raise NEOStorageError('the application cannot start, because the cluster is empty, and %s'
                              ' says that the site comes from RelStorage. %s. To begin a new site'
                              ' instead, remove that variable'
                              % (RELSTORAGE_READ_ONLY, FINISH_MOVE))


class NEOStorageFromEnvironment(BaseConfig):

    def open(self, database_name: str = 'unnamed', databases: object = None) -> Storage:
        arguments = options(os.environ, self.config.defaults)
        storage = Storage(**arguments)
        try:
            if arguments.get('wait', True) and not storage.isReadOnly():
                check_has_site(storage, os.environ)
        except BaseException:
            storage.close()
            raise
        return storage
