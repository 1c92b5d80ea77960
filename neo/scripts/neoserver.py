"""The command neoserver."""
import sys

from ..local import control
from ..runtime.system.output import program

HEALTH = '--health'
HEALTH_TIMEOUT = 4.0            # seconds


def is_server_container() -> bool:
    """The image's health check also runs in containers with other commands."""
    try:
        with open('/proc/1/cmdline', 'rb') as file:
            words = file.read().replace(b'\0', b' ').split()
    except OSError:
        return False
    return any(word.endswith(b'neoserver') for word in words)


def check_health(directory: str | None) -> int:
    try:
        if directory is None:
            raise control.ControlError('no data directory is given: name it with --dir')
        problem = control.ask(directory, control.HEALTH, HEALTH_TIMEOUT)['problem']
    except control.ControlError as error:
        is_absent = isinstance(error, control.NotRunning)
        if is_absent and control.is_container() and not is_server_container():
            print('this container runs no neoserver')
            return 0
        problem = str(error)
    print(problem or 'healthy')
    return 1 if problem else 0


@program('neoserver')
def main(arguments: list[str] | None = None) -> int:
    arguments = sys.argv[1:] if arguments is None else arguments
    if arguments == [HEALTH]:           # this may run every few seconds, so it skips the imports
        return check_health(control.default_directory())
    from . import server_processes
    given = server_processes.parser().parse_args(arguments)
    if given.health:
        return check_health(given.dir or control.default_directory())
    return server_processes.serve(given)


if __name__ == '__main__':
    sys.exit(main())
