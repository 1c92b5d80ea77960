"""`neoctl init`."""
import json
from pathlib import Path

from ...commands.base.arguments import argument
from ...configuration.command_line import typed
from ...configuration.option_values import MASTER_PORT, integer
from ..paths import CLUSTER, DATA, OUT
from .base import NO_CERTIFICATES, NO_RECOVERY, SetupCommand, removed_option


class Init(SetupCommand):
    name = 'init'
    help = "write a site's variables and secrets, and its bundles. Changes no machine"
    details = """For a later change, name the same directory and no hosts. Without any option, that
        only writes the bundles again.

        The directory has the variables in `neo.env`, the `secret`, and for a bucket `backup.key`
        and `aws.conf`. Each machine gets these files in `/etc/neo`, and any others that you add.
        The bundles (`HOST.tar`, `application.tar`) and the operator's `neoctl.conf` are made from
        them."""

    hosts: list[str] = argument(
        nargs='*', metavar='HOST', help='name or IP address by which the other machines and the'
        ' applications reach a machine. Three machines survive the loss of one')
    cluster: str | None = argument('-c', '--cluster', metavar='NAME',
                                   help='cluster name (default: %s)' % CLUSTER)
    directory: Path = argument('--dir', metavar='DIR', type=Path, default=OUT,
                               help="directory for the site's files (default: ./%s)" % OUT)
    backup: str | None = argument(
        '--backup', metavar='PLACE', help='back up continuously into this directory, or encrypted'
        ' into s3://BUCKET/PREFIX. Several machines need a bucket, or a directory that they share'
        ' (default: no backup)')
    endpoint: str | None = argument('--endpoint', metavar='URL',
                                    help="address of that bucket's store (default: Amazon S3)")
    data: str | None = argument(
        '--data', metavar='DIR',
        help='directory for the database on each machine (default: %s)' % DATA)
    port: int | None = argument(
        '--port', metavar='N', type=typed(integer(1026, 65525)), help='port of the masters;'
        ' storages use N + 10, admin nodes N - 1, and the status page N - 2 (default: %d)'
        % MASTER_PORT)
    add: str | None = argument('--add', exclusive=True, metavar='HOST', help='add a machine')
    remove: str | None = argument('--remove', exclusive=True, metavar='HOST',
                                  help='forget a machine whose nodes were dropped')
    rename: str | None = argument(
        '--rename', exclusive=True, metavar='HOST',
        help='give a cluster on `localhost` a name by which other machines reach it')
    renew: None = removed_option(
        '--renew', '`neoctl init` alone writes the bundles again, and ' + NO_CERTIFICATES)
    recover: None = removed_option('--recover', NO_RECOVERY)
    other_site: None = removed_option(
        '--other-site', 'a second site runs separate daemons, as docs/second-site.md shows')
    master: None = removed_option('--master', 'every server has a master')

    def check(self) -> None:
        self.warn_if_cluster_is_named()

    def act(self) -> None:
        from .. import init
        text = '\n'.join(init.run(self))
        print(json.dumps({'message': text}) if self.is_json else text)
