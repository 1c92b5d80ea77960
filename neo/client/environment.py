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

from ..cluster.quotes_and_comments import plain
from .Storage import Storage
from .uri import section

# These have the same variables as for the daemons, to which NEO_NAME is the name of a node.
RENAMED = {'master_nodes': 'masters', 'name': 'cluster'}

logger = logging.getLogger('neo.client')


def variable(key: str) -> str:
    """Return the name of the variable for this key of `<NEOStorage>`."""
    return 'NEO_' + RENAMED.get(key, key).upper().replace('-', '_')


def options(environment: Mapping[str, str]) -> dict[str, Any]:
    """Return the arguments of Storage.  An empty variable counts as not set."""
    found = {}
    for key, info in section():
        name = variable(key)
        text = environment.get(name, '').strip()
        if key == 'wait' and re.fullmatch(r'[0-9.]+', plain(text)):
            logger.info('%s is ignored: a number is how long a storage node waits for its database'
                        ' server. For applications, set NEO_WAIT_TIMEOUT', name)
        elif text:
            try:
                found[info.attribute] = info.datatype(text)
            except ValueError as error:
                raise ConfigurationError('%s: %s' % (name, error)) from None
        elif info.minOccurs:
            raise ConfigurationError('the environment variable %s is required. %s'
                                     % (name, ' '.join(info.description.split())))
    return found


class NEOStorageFromEnvironment(BaseConfig):

    def open(self, database_name: str = 'unnamed', databases: object = None) -> Storage:
        return Storage(**options(os.environ))
