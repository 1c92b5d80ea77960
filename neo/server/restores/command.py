"""How `neoctl restore` attaches to its neoserver: it takes the server's user and settings."""
import os
from contextlib import closing

from transaction.interfaces import TransientError
from ZODB.POSException import POSError

from ...backup.location import InDirectory, parse_location
from ...commands.base.locking import locked
from ...configuration.conf_syntax import UsageError
from ...history.errors import MigrationError, reason
from ...local import control
from ...restoring.dialog import Confirm
from ...restoring.request import RestoreRequest
from ..backups.admission import STAGING
from ..backups.backup_place import BackupPlace
from ..memory import use_one_arena
from ..settings import Origin
from ..staging.refresh import refresh
from .restore import ServerRestore

NO_BACKUP = ('this server has no backup. To restore the site here, give it the place of the backup,'
             ' and start it again. For a staging copy, ' + STAGING)
# `docker exec` does not end a command whose terminal has closed.  The image has no `kill` program.
ORPHAN = "If its terminal is gone, end it with `sh -c 'kill %d'`, and repeat this command"
ELSEWHERE = ('this server has no backup. Run this command on the server that has it, or give all'
             ' servers the same bucket')
AS_SERVER = "a restore runs as the server's user, who cannot read %s: "
HIDDEN_CODE = AS_SERVER + 'use the neoctl that is installed with the server'
HIDDEN_SOURCE = AS_SERVER + 'give it to user %d, in a directory which that user can enter'


def run(request: RestoreRequest, directory: str, confirm: Confirm) -> None:
    """Restore the neoserver with this data directory, which knows the place of the backup.  Raises
    UsageError, NoAnswer and the like, and whatever `confirm` raises."""
    use_one_arena()
    conf = os.path.join(directory, control.CONF)
    try:
        with (closing(control.Control(directory)) as server,
              locked(conf, 'another restore is running', ORPHAN)):
            # The server's variables can name a program to run, and it owns the directories.
            if server.become_its_user():
                _check_readable(request)
            facts = server.ask(control.DESCRIBE)
            os.environ.update(facts['environment'])
            if staging_from := facts.get('staging_from'):
                origin = Origin(parse_location(staging_from['place']), staging_from['key_file'])
                refresh(request, origin, conf, confirm, facts['neoctl'])
                return
            if facts['place'] is None:
                raise UsageError(ELSEWHERE if facts.get('peers') else NO_BACKUP)
            place = parse_location(facts['place'])
            with (closing(BackupPlace(place, facts['key_file'], directory)) as backup,
                  closing(ServerRestore(request, directory, server, backup, confirm)) as restore):
                restore.run()
    except (POSError, OSError) as error:
        raise UsageError(reason(error)) from error
    except (MigrationError, TransientError) as error:
        raise UsageError(str(error)) from error


def _check_readable(request: RestoreRequest) -> None:
    """Some modules are imported only when the restore is under way."""
    for module in os.__file__, __file__:
        if not os.access(module, os.R_OK):
            raise UsageError(HIDDEN_CODE % module)
    source = request.source
    if isinstance(source, InDirectory):
        try:
            os.scandir(source.path).close()
        except PermissionError:
            raise UsageError(HIDDEN_SOURCE % (source, os.geteuid())) from None
        except OSError:                 # the restore itself reports that
            pass
