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
from ..cluster.quotes_and_comments import converted
from ..cluster.table.incomplete import ACCEPT, incomplete_in
from ..cluster.table.timelines import REFRESHED
from ..protocol.packets import DescribeIdle, DescribeSite, NextOid
from ..protocol.types import Incomplete
from ..variables import check_secret_file, check_unquoted, is_quoted
from .config import boolean
from .exception import ClusterRefused, NEOStorageError
from .Storage import Storage
from .uri import section

# These have the same variables as for the daemons, to which NEO_NAME is the name of a node.
RENAMED = {'master_nodes': 'masters', 'name': 'cluster'}
MASTERS = 'master_nodes', 'other-masters'
DEFAULTS = {'name': USUAL_CLUSTER}      # `<NEOStorage>` has no default for it
# Plone's image has this variable.  A site sets it for its move to NEO.
RELSTORAGE_READ_ONLY = 'RELSTORAGE_READ_ONLY'
REPEAT_MOVE = 'Repeat it until it reports that the cluster has all transactions'
FINISH_MOVE = '%s until the migration reports that the cluster has all transactions'
ALLOW_STAGING = 'allow-staging'         # the only key that `<NEOStorage>` does not have
IS_STAGING = ('the application cannot start, because the cluster at %s is marked as a staging copy.'
              ' If this application is for staging, set NEO_ALLOW_STAGING=yes. Production must not'
              ' set that: it has reached the wrong server. Give its own server a name and a secret'
              ' that staging does not have')

logger = logging.getLogger('neo.client')


def variable(key: str) -> str:
    """Return the name of the variable for this key of `<NEOStorage>`."""
    return 'NEO_' + RENAMED.get(key, key).upper().replace('-', '_')


def options(environment: Mapping[str, str], keys: Mapping[str, str] = {}) -> dict[str, Any]:
    """Return the arguments of Storage.  An empty variable counts as not set.  The section's own
    `keys` apply where no variable is set."""
    known = dict(section())
    if unknown := sorted(keys.keys() - known.keys() - {ALLOW_STAGING}):
        raise ConfigurationError('%r is not a key of <NEOStorageFromEnvironment>' % unknown[0])
    defaults = {**DEFAULTS, **keys}
    found = {}
    for key, info in known.items():
        name = variable(key)
        text = environment.get(name, '').strip()
        if key == 'wait' and re.fullmatch(r'[0-9.]+', text):
            logger.info('%s is ignored: a number is how long a storage node waits for its database'
                        ' server. For applications, set NEO_WAIT_TIMEOUT', name)
            text = ''
        if not text and key in defaults:
            name = key
            text = defaults[key]
        if text:
            try:
                if '-----BEGIN ' in text:
                    raise ValueError('it contains a key or certificate: save that in a file, and'
                                     ' set the variable to the path')
                if key != 'name':       # a cluster's name may have quotes
                    check_unquoted(text)
                if key.endswith('secret-file') and name != key:
                    check_secret_file(text)
                if key in MASTERS:
                    text = converted(with_master_port, text)
                found[info.attribute] = info.datatype(text)
            except ValueError as error:
                raise ConfigurationError('%s: %s' % (name, error)) from None
        elif info.minOccurs:
            raise ConfigurationError('the environment variable %s is required. %s'
                                     % (name, ' '.join(info.description.split())))
    return found


def ends_with_import(storage: Storage) -> bool:
    """Return whether the last transaction is known to be copied, and not an application's."""
    idle = storage.internals.ask(DescribeIdle())
    # The primary vouches for no idle time while the source of an import may have more.
    return bool(idle.last and not idle.until)


def check_has_site(storage: Storage, environment: Mapping[str, str]) -> None:
    """Refuse a cluster to which the site has not finished moving.  Zope commits when it starts,
    which would fork the site.  A container that fails to start replaces no running one."""
    read_only = environment.get(RELSTORAGE_READ_ONLY, '').strip().lower()
    finish_move = FINISH_MOVE % 'Keep RELSTORAGE_DSN'
    if environment.get('USE_NEO'):      # Plone's chart always sets the other variable
        finish_move = FINISH_MOVE % 'Keep USE_NEO off'
    report = storage.internals.ask(DescribeSite()).report
    # Without that variable, the site may have gone live on this data long ago.
    if incomplete_in(report) is Incomplete.MIGRATION and (read_only or ends_with_import(storage)):
        raise NEOStorageError('the application cannot start, because the migration into the cluster'
                              ' has not finished. %s. %s'
                              % (finish_move if read_only else REPEAT_MOVE, ACCEPT))
    if read_only in ('1', 'true', 'yes', 'on') and not report.last_tid:
        raise NEOStorageError('the application cannot start, because the cluster is empty, and %s'
                              ' says that the site comes from RelStorage. %s. To begin a new site'
                              ' instead, remove that variable'
                              % (RELSTORAGE_READ_ONLY, finish_move))


def with_variables(refusal: str, cluster: str) -> str:
    """Add the variables that may have caused the cluster's refusal."""
    if 'secret' in refusal:
        return refusal + '. Check NEO_SECRET_FILE: the server\'s file needs the same line'
    if is_quoted(cluster):
        return refusal + '. NEO_CLUSTER has quotes, which count as part of the name: remove them'
    return refusal


def allows_staging(environment: Mapping[str, str], keys: Mapping[str, str]) -> bool:
    name = variable(ALLOW_STAGING)
    text = environment.get(name, '').strip()
    if not text:
        name = ALLOW_STAGING
        text = keys.get(ALLOW_STAGING, 'no')
    try:
        return bool(boolean(text))
    except ValueError:
        raise ConfigurationError('%s: %r is not valid: use yes or no, without quotes'
                                 % (name, text)) from None


def check_not_staging(storage: Storage, masters: str) -> None:
    """Refuse a staging copy, even for reading: its next refresh erases what was saved there, and
    its pages are not production's."""
    unmarked = storage.internals.ask(NextOid()).unmarked
    timeline = storage.internals.access.core.history
    assert timeline is not None
    if timeline.endswith(REFRESHED) and not unmarked:
        raise NEOStorageError(IS_STAGING % masters)


class CheckedOnUse(Storage):
    """Without `wait`, the check is left until a database is opened, which waits in any case."""

    unchecked_masters = ''

    def registerDB(self, wrapper: Any) -> None:
        try:
            check_not_staging(self, self.unchecked_masters)
        except BaseException:
            self.close()
            raise
        super().registerDB(wrapper)


class NEOStorageFromEnvironment(BaseConfig):

    def open(self, database_name: str = 'unnamed', databases: object = None) -> Storage:
        arguments = options(os.environ, self.config.defaults)
        refuses_staging = not allows_staging(os.environ, self.config.defaults)
        if refuses_staging and not arguments.get('wait', True):
            unchecked = CheckedOnUse(**arguments)
            unchecked.unchecked_masters = arguments['master_nodes']
            return unchecked
        try:
            storage = Storage(**arguments)
        except ClusterRefused as error:
            raise ClusterRefused(with_variables(str(error), arguments['name'])) from None
        try:
            if refuses_staging:
                check_not_staging(storage, arguments['master_nodes'])
            if arguments.get('wait', True) and not storage.isReadOnly():
                check_has_site(storage, os.environ)
        except BaseException:
            storage.close()
            raise
        return storage
