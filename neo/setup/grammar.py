"""The command lines of `neoctl init`, `deploy`, `restore`, `install` and `uninstall`."""
from argparse import SUPPRESS
from typing import Any

from ..configuration.options import MASTER_PORT, integer, seconds, typed
from ..ctl.effects import HARMLESS, declare

COMMANDS = 'init', 'deploy', 'restore', 'install', 'uninstall'
CLUSTER, OUT, DATA = 'main', 'neo-cluster', '/var/lib/neo'      # defaults
SETTINGS = 'alerts and site files that the bundle lacks; with --old-copy, all later changes'


def add_setup_commands(commands: Any) -> None:
    """Add these commands to the subparsers of neoctl."""
    def command(name: str, help: str) -> Any:
        parser = commands.add_parser(name, help=help, description=help, allow_abbrev=False)
        if name in ('deploy', 'install'):
            parser.add_argument('-t', '--timeout', metavar='SECONDS', type=typed(seconds),
                                default=SUPPRESS, help='time limit of each wait for the nodes')
        return parser

    init = command('init', 'write the bundles for a new cluster: one for each machine, and one for'
                   ' applications. Changes no machine')
    declare(init, HARMLESS)
    add = init.add_argument
    add('hosts', nargs='*', metavar='HOST', help='name or IP address by which the other machines'
        ' and the applications reach a machine. Three machines survive the loss of one')
    add('-c', '--cluster', dest='name', metavar='NAME', help='cluster name (default: %s)' % CLUSTER)
    add('--out', '--dir', metavar='DIR', default=OUT, help='directory for the bundles and the'
        ' certificate authority (default: ./%s)' % OUT)
    add('--backup', metavar='[HOST:]DIR', help='back up every night into this directory, or'
        ' encrypted into s3://BUCKET/PREFIX, on this host or else on the last one (default: no'
        ' backup)')
    add('--endpoint', metavar='URL', help="address of that bucket's store (default: as set before,"
        ' at first Amazon S3)')
    add('--data', metavar='DIR', help='directory for the database on each machine (default: %s)'
        % DATA)
    add('--port', metavar='N', type=typed(integer(1026, 65525)), help='port of the masters;'
        ' storages use N + 10, admin nodes N - 1, and the status page N - 2 (default: %d)'
        % MASTER_PORT)
    change = init.add_mutually_exclusive_group().add_argument
    change('--add', metavar='HOST', help='write the bundle for one more machine')
    change('--remove', metavar='HOST', help='forget a machine whose nodes were dropped, and revoke'
           ' its certificate')
    change('--renew', action='store_true', help='write all bundles again, with new certificates')
    change('--recover', choices=('lost', 'stolen'), help='replace a directory that was lost or'
           ' stolen: read the settings from HOST and the other machines over SSH, and create a new'
           ' CA. After a theft, the backup gets a new key too')
    add('--other-site', metavar='DIR', help='let this cluster and the one in DIR be standbys of'
        ' each other, and list both in application.tar; `none` forgets the second site, but revokes'
        ' no certificate. Repeat it if you move only one of the directories')
    add('--master', action='store_true', help='with --add: run a master on this machine, which may'
        ' already have a storage (default: only while there are fewer than three). With --remove:'
        ' forget only its master')

    sub = command('deploy', 'bring the machines to the state of the bundles, over SSH: install,'
                  ' change settings, renew certificates or upgrade')
    declare(sub, SETTINGS + '; with --withdraw-ca, the access of old certificates',
            'only run the checks, and show the plan')
    add = sub.add_argument
    add('hosts', nargs='*', metavar='HOST', help='change only these machines (default: all)')
    add('--downgrade', action='store_true', help='install the release that the machines ran before,'
        ' or that of an older neoctl')
    add('--old-copy', action='store_true', help='accept an old copy of the directory, which undoes'
        ' the changes made since')
    add('--withdraw-ca', action='store_true', help='after `init --recover`: refuse the old CA on'
        ' all machines, which cuts off applications that lack their new bundle')
    add('--dir', '--out', dest='directory', metavar='DIR', default=OUT, help='directory that'
        ' `neoctl init` wrote (default: ./%s)' % OUT)

    sub = command('restore', 'restore the backup from its bucket into the new cluster, after all'
                  ' machines were lost and deployed again')
    declare(sub, "the new cluster's commits", 'only list the backups, and show the plan')
    add = sub.add_argument
    add('--at', metavar='TID|TIME', help='restore this point in time (default: the latest)')
    add('--branch', metavar='N', help='restore this timeline (default: the newest)')
    add('--from', dest='source', metavar='URL', help='restore the backup of an earlier cluster, as'
        ' listed by -n (default: that of the latest)')
    add('--lost-blobs', action='store_true', help='restore all the rest if blobs are lost')
    add('--lost-store', metavar='URL', action='append', help='with --lost-blobs: restore without'
        ' this s3://BUCKET/PREFIX of blobs if it refuses access; can be repeated')
    add('--dir', '--out', dest='directory', metavar='DIR', help='directory of the bundles (default:'
        " ./%s; the backup's machine needs none)" % OUT)

    sub = command('uninstall', "remove NEO's services and programs from this machine. Keeps the"
                  ' data, the backups and the configuration')
    declare(sub, 'with --force, nodes that the cluster needs', 'only show what would be done')
    sub.add_argument('--force', action='store_true', help='even if the cluster needs this machine')

    sub = command('install', 'set this machine up from its bundle, and start its nodes. Can be'
                  ' repeated, and overwrites no data and no edited file')
    declare(sub, SETTINGS, 'only run the checks, and show what would be done')
    add = sub.add_argument
    add('bundle', metavar='BUNDLE', help='a file written by `neoctl init`')
    add('--restart', action='store_true', help="switch to the bundle's release, and restart the"
        ' nodes whose programs or settings differ, once they may stop')
    add('--old-copy', action='store_true', help='accept a bundle that does not descend from the'
        ' installed one, which undoes the changes and revocations that it lacks')
    add('--python', metavar='FILE', help="for application.tar: install the bundle's NEO into the"
        ' environment of this interpreter, now and with later bundles')
    add('--zope', metavar='FILE', help='for application.tar: switch the main database of this'
        ' zope.conf to the cluster')
    add('--user', metavar='NAME', help='for application.tar: the user that runs the application'
        " (default: the owner of Zope's var directory)")
