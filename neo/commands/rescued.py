"""`neoctl print rescued`: the transactions that a cluster saved before it became a standby."""
import logging
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ..cli.tables import aligned
from ..cluster.formatting import count, escaped
from ..cluster.ids import moment, time_of, utc
from ..configuration.conf_syntax import UsageError
from ..configuration.option_values import path
from .base.admins import settings_of
from .base.arguments import argument
from .base.command import Command, Output, Result

if TYPE_CHECKING:
    from ..standby.rescued import Rescue, Transaction

DESCRIPTION, CLASSES = 80, 3    # characters and classes on one line


class PrintRescued(Command):
    name = 'print rescued'
    help = ('the transactions that were saved on this machine before the cluster became a standby.'
            ' Needs no cluster')
    details = """Run it on the machine of the admin node that saved them."""
    reads_settings = True

    directory: str | None = argument(nargs='?', metavar='DIR',
                                     help='default: the `rescue-dir` of the configuration')

    def only_prints(self) -> bool:
        return True

    def run(self) -> Output:
        from ..standby.rescued import rescues
        directory = self.directory or self._configured_directory()
        logging.getLogger('ZODB').addHandler(logging.NullHandler())     # problems are in the list
        try:
            found = rescues(Path(directory))
        except OSError as error:
            raise UsageError('%s: %s' % (directory, error.strerror)) from None
        lines = [line for rescue in found for line in _lines(rescue)]
        return Result([_data(rescue) for rescue in found],
                      lines or ['no rescued transactions in %s on this machine' % directory],
                      int(any(rescue.problem for rescue in found)))

    def _configured_directory(self) -> str:
        settings = settings_of(self.general_options, 'rescue-dir')
        directory: str | None = settings.value('rescue-dir', path)
        if directory is None:
            raise UsageError('`rescue-dir` is not configured: give the directory, as in `neoctl'
                             ' print rescued /var/lib/neo`')
        return directory


def _data(rescue: 'Rescue') -> dict[str, Any]:
    transactions = [{'tid': '%#018x' % transaction.tid, 'time': moment(transaction.tid),
                     'user': transaction.user, 'description': transaction.description,
                     'classes': transaction.classes} for transaction in rescue.transactions]
    return {'directory': str(rescue.directory), 'problem': rescue.problem or None,
            'transactions': transactions}


def _lines(rescue: 'Rescue') -> list[str]:
    title = '%s: %s' % (rescue.directory, count(len(rescue.transactions), 'transaction'))
    rows = aligned([_cells(transaction) for transaction in rescue.transactions])
    return [title, *['  ' + row for row in (*rows, rescue.problem) if row]]


def _cells(transaction: 'Transaction') -> list[str]:
    names = [name.rpartition('.')[2] for name, _ in transaction.classes.most_common() if name]
    objects = count(transaction.classes.total(), 'object')
    if names:
        objects += ': ' + ', '.join(names[:CLASSES] + ['…'] * (len(names) > CLASSES))
    return ['%#018x' % transaction.tid, utc(time_of(transaction.tid)), _short(transaction.user),
            _short(transaction.description), objects]


def _short(text: str) -> str:
    text = escaped(' '.join(text.split())) or '-'
    return text if len(text) <= DESCRIPTION else text[:DESCRIPTION - 1] + '…'
