"""`neoctl print rescued`: the transactions that a cluster saved before it became a standby."""
import logging
from pathlib import Path
from typing import Any

from ..cluster.formatting import escaped
from ..cluster.ids import moment, time_of, utc
from ..configuration.conf_syntax import UsageError
from ..configuration.option_values import path
from ..ctl.show import aligned, count
from ..standby.rescued import Rescue, Transaction, rescues
from .admin_connection import settings_of
from .call import Call, Result

DESCRIPTION, CLASSES = 80, 3    # characters and classes on one line


def run(call: Call) -> Result:
    options = call.options
    directory = options.directory or settings_of(options, 'rescue-dir').value('rescue-dir', path)
    if directory is None:
        raise UsageError('`rescue-dir` is not configured: give the directory, as in `neoctl print'
                         ' rescued /var/lib/neo`')
    logging.getLogger('ZODB').addHandler(logging.NullHandler())     # problems are in the list
    try:
        found = rescues(Path(directory))
    except OSError as error:
        raise UsageError('%s: %s' % (directory, error.strerror)) from None
    lines = [line for rescue in found for line in _lines(rescue)]
    return Result([_data(rescue) for rescue in found],
                  lines or ['no rescued transactions in %s on this machine' % directory],
                  int(any(rescue.problem for rescue in found)))


def _data(rescue: Rescue) -> dict[str, Any]:
    transactions = [{'tid': '%#018x' % transaction.tid, 'time': moment(transaction.tid),
                     'user': transaction.user, 'description': transaction.description,
                     'classes': transaction.classes} for transaction in rescue.transactions]
    return {'directory': str(rescue.directory), 'problem': rescue.problem or None,
            'transactions': transactions}


def _lines(rescue: Rescue) -> list[str]:
    title = '%s: %s' % (rescue.directory, count(len(rescue.transactions), 'transaction'))
    rows = aligned([_cells(transaction) for transaction in rescue.transactions])
    return [title, *['  ' + row for row in (*rows, rescue.problem) if row]]


def _cells(transaction: Transaction) -> list[str]:
    names = [name.rpartition('.')[2] for name, _ in transaction.classes.most_common() if name]
    objects = count(transaction.classes.total(), 'object')
    if names:
        objects += ': ' + ', '.join(names[:CLASSES] + ['…'] * (len(names) > CLASSES))
    return ['%#018x' % transaction.tid, utc(time_of(transaction.tid)), _short(transaction.user),
            _short(transaction.description), objects]


def _short(text: str) -> str:
    text = escaped(' '.join(text.split())) or '-'
    return text if len(text) <= DESCRIPTION else text[:DESCRIPTION - 1] + '…'
