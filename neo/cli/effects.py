"""How each command of each program declares whether it can destroy data."""
from argparse import ArgumentParser

HARMLESS = ''
SHOWS = 'only show what would be lost'


def declare(parser: ArgumentParser, destroys: str, shows: str = SHOWS) -> None:
    """Record what a command `destroys` and when, or HARMLESS.  A destructive command gets -y, and
    -n with the help `shows`.  It must call `confirmation.guard` before it destroys anything."""
    parser.set_defaults(destroys=destroys)
    if destroys:
        short = {'-n'} - parser._option_string_actions.keys()   # for daemons, -n is the name
        parser.add_argument(*short, '--dry-run', action='store_true', help=shows)
        parser.add_argument('-y', '--yes', action='store_true', help='do not ask or count down')
