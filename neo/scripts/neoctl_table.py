"""The commands of neoctl, by task (docs/contributing.md, "Add a command or an option")."""
from argparse import SUPPRESS
from functools import partial

from ..cluster.durations import period_text
from ..cluster.ids import LETTERS
from ..cluster.nodes.roles import NODES
from ..cluster.table.blob_settings import exact_size, parse_endpoint, parse_size, parse_url
from ..configuration.options import MASTER_PORT, integer, seconds, typed
from ..ctl import blobs, commands, losses, masters, policies
from ..ctl.arguments import Argument, argument, flag
from ..ctl.commands import (AUTHORITY_LIFETIME, CERTIFICATES, LIFETIME, boolean, days, message,
                            node, number)
from ..ctl.tids import tid
from ..procedures import actions, holds, inspect, log, sites, surveys
from ..procedures.actions import send_when_ready
from ..procedures.call import Risk
from ..procedures.runner import Entry, lazy
from ..procedures.surveys import described
from ..protocol.limits import MAINTENANCE, TOP_ROWS
from ..protocol.packets import (Drill, Finalize, KillNode, ReleaseHold, SetBypassSlow,
                                SetClusterState, SetDeletion, SetMaintenance, SetPackGc,
                                SetPackMetadata, SetReplicas, Shrink, Takeover, UnmarkStaging)
from ..protocol.types import NO_BUCKETS, ClusterState, NodeKind
from ..setup import replace_zeo
from ..setup.grammar import CLUSTER, DATA, OUT

NODE = argument('node', type=node, metavar='NODE')
NAME = argument('name', metavar='NAME')
RENEW = flag('--renew', help='replace the certificate and its key')
WAIT = argument('-t', '--timeout', metavar='SECONDS', type=typed(seconds), default=SUPPRESS,
                help='time limit of each wait for the nodes')


def validity(default: int) -> Argument:
    lifetime = partial(commands.up_to, commands.MOST_LIFETIME, 'number of days')
    return argument('--days', type=lifetime, metavar='N', default=default,
                    help='how long the certificate is valid (default: %d)' % default)


def cert(name: str, help: str, *arguments: Argument) -> Entry:
    return Entry(name, help, flag('--json', default=SUPPRESS, help='print JSON'),
                 argument('--dir', dest='directory', metavar='DIR', default=CERTIFICATES,
                          help='certificate directory (default: ./%s)' % CERTIFICATES),
                 *arguments, needs='nothing', action=actions.certify,
                 only_prints=name == 'cert list')


query = partial(Entry, read_only=True, only_prints=True)
check = partial(Entry, read_only=True)          # its exit status is the answer
setup = partial(Entry, needs='nothing', action=lazy('commands:run', 'neo.setup'))

PREFIXES = {
    'print': 'show the state of the cluster',
    'set': 'change the cluster',
    'blobs': 'move, check and delete blobs in S3 buckets',
    'cert': 'create, revoke and list TLS certificates. Needs no cluster',
}
HIDDEN = [Entry('flush_log', '', make=commands.flush_log)]   # known, so that the refusal says why
TABLE = {
    'Inspect the cluster': [
        query('print summary', 'the cluster state, fault tolerance and problems',
              flag('--check', help='print one line for monitoring, and exit with 0 if the cluster'
                   ' is healthy, 1 if it needs attention, 2 if it is not serving, 3 if no admin'
                   ' node responds or the command line is wrong'),
              make=commands.print_summary),
        query('watch', 'show a live view of the summary and the nodes until Ctrl-C',
              action=actions.watch),
        query('print node', 'one line per node: id | kind | address | state | name | topology |'
              ' database | condition',
              argument('type', nargs='?', metavar='TYPE', type=str.lower, choices=commands.KINDS,
                       help=' or '.join(commands.KINDS)),
              make=commands.print_node),
        query('print pt', 'the partition table, one line per storage: U up to date, O out of date,'
              ' F feeding, C corrupted',
              argument('min', nargs='?', type=number, metavar='MIN', default=0,
                       help='first partition'),
              argument('max', nargs='?', type=number, metavar='MAX', help='last partition'),
              argument('node', nargs='?', type=node, metavar='NODE', help='this storage only'),
              make=commands.print_pt),
        query('print cluster', 'the state of the cluster', make=commands.printing('cluster')),
        query('print primary', 'the id of the primary master', make=commands.printing('primary')),
        query('print ids', 'the last oid and the last tid', make=commands.printing('ids')),
    ],
    'Investigate the data': [
        log.COMMAND,
        inspect.COMMAND,
        query('top', 'show which classes, users and transactions use the most space, and on which'
              ' objects requests fail. Reads all records at background priority',
              argument('topic', nargs='?', choices=('classes', 'transactions', 'conflicts'),
                       help='show only these (default: all three). `transactions` includes the'
                       ' users and descriptions, and `conflicts` reads no records'),
              argument('--since', exclusive=True, type=tid, metavar='TIME', help='show the growth'
                       ' since then, and only later transactions and conflicts:'
                       ' "2026-12-31 14:30" (UTC), a UNIX timestamp or a tid'),
              argument('--days', exclusive=True, type=days, metavar='N',
                       help='the same for the last N days'),
              argument('--limit', type=partial(commands.up_to, TOP_ROWS, 'number'), metavar='N',
                       default=10, help='lines in each table (default: 10)'),
              action=lazy('top:show')),
    ],
    'Install and upgrade': [
        setup('init', 'write the bundles for a new cluster: one for each machine, and one for'
              ' applications. Changes no machine',
              argument('hosts', nargs='*', metavar='HOST', help='name or IP address by which the'
                       ' other machines and the applications reach a machine. Three machines'
                       ' survive the loss of one'),
              argument('-c', '--cluster', dest='name', metavar='NAME',
                       help='cluster name (default: %s)' % CLUSTER),
              argument('--out', '--dir', metavar='DIR', default=OUT, help='directory for the'
                       ' bundles and the certificate authority (default: ./%s)' % OUT),
              argument('--backup', metavar='[HOST:]DIR', help='back up every night into this'
                       ' directory, or encrypted into s3://BUCKET/PREFIX, on this host or else on'
                       ' the last one (default: no backup)'),
              argument('--endpoint', metavar='URL', help="address of that bucket's store (default:"
                       ' as set before, at first Amazon S3)'),
              argument('--data', metavar='DIR',
                       help='directory for the database on each machine (default: %s)' % DATA),
              argument('--port', metavar='N', type=typed(integer(1026, 65525)), help='port of the'
                       ' masters; storages use N + 10, admin nodes N - 1, and the status page N - 2'
                       ' (default: %d)' % MASTER_PORT),
              argument('--add', exclusive=True, metavar='HOST',
                       help='write the bundle for one more machine'),
              argument('--remove', exclusive=True, metavar='HOST', help='forget a machine whose'
                       ' nodes were dropped, and revoke its certificate'),
              argument('--rename', exclusive=True, metavar='HOST', help='give a cluster on'
                       ' `localhost` a name by which other machines reach it'),
              flag('--renew', exclusive=True,
                   help='write all bundles again, with new certificates'),
              argument('--recover', exclusive=True, choices=('lost', 'stolen'), help='replace a'
                       ' directory that was lost or stolen: read the settings from HOST and the'
                       ' other machines over SSH, and create a new CA. After a theft, the backup'
                       ' gets a new key too'),
              argument('--other-site', metavar='DIR', help='let this cluster and the one in DIR be'
                       ' standbys of each other, and list both in application.tar; `none` forgets'
                       ' the second site, but revokes no certificate. Repeat it if you move only'
                       ' one of the directories'),
              flag('--master', help='with --add: run a master on this machine, which may already'
                   ' have a storage (default: only while there are fewer than three). With'
                   ' --remove: forget only its master')),
        setup('deploy', 'bring the machines to the state of the bundles, over SSH: install, change'
              ' settings, renew certificates or upgrade', WAIT,
              argument('hosts', nargs='*', metavar='HOST',
                       help='change only these machines (default: all)'),
              flag('--downgrade', help='install the release that the machines ran before, or that'
                   ' of an older neoctl'),
              flag('--old-copy',
                   help='accept an old copy of the directory, which undoes the changes made since'),
              flag('--withdraw-ca', help='after `init --recover`: refuse the old CA on all'
                   ' machines, which cuts off applications that lack their new bundle'),
              argument('--dir', '--out', dest='directory', metavar='DIR', default=OUT,
                       help='directory that `neoctl init` wrote (default: ./%s)' % OUT),
              destroys='alerts and site files that the bundle lacks; with --old-copy, all later'
              ' changes; with --withdraw-ca, the access of old certificates',
              shows='only run the checks, and show the plan'),
        setup('install', 'set this machine up from its bundle, and start its nodes. Can be'
              ' repeated, and overwrites no data and no edited file', WAIT,
              argument('bundle', metavar='BUNDLE', help='a file written by `neoctl init`'),
              flag('--restart', help="switch to the bundle's release, and restart the nodes whose"
                   ' programs or settings differ, once they may stop'),
              flag('--old-copy', help='accept a bundle that does not descend from the installed'
                   ' one, which undoes the changes and revocations that it lacks'),
              argument('--python', metavar='FILE', help="for application.tar: install the bundle's"
                       ' NEO into the environment of this interpreter, now and with later bundles'),
              argument('--zope', metavar='FILE', help='for application.tar: switch the main'
                       ' database of this zope.conf to the cluster'),
              argument('--user', metavar='NAME', help='for application.tar: the user that runs the'
                       " application (default: the owner of Zope's var directory)"),
              destroys='alerts and site files that the bundle lacks; with --old-copy, all later'
              ' changes', shows='only run the checks, and show what would be done'),
        replace_zeo.COMMAND,
        Entry('finalize',
              'end an upgrade: enable the newest formats, and refuse the releases that lack them',
              destroys='the ability to downgrade to a release without those formats',
              shows='only check that it is possible, and show what it enables',
              make=lambda options: message(Finalize(options.dry_run)),
              survey=lambda call: [surveys.planned(call, Finalize(True), 'Finalize?')],
              preview=send_when_ready, action=send_when_ready),
        setup('uninstall', "remove NEO's services and programs from this machine. Keeps the data,"
              ' the backups and the configuration',
              flag('--force', help='even if the cluster needs this machine'),
              destroys='with --force, nodes that the cluster needs',
              shows='only show what would be done'),
    ],
    'Start and stop': [
        check('may-stop',
              'exit with 0 if this node can safely be stopped now, otherwise with 1 and the reason',
              NODE, kinds=LETTERS, make=commands.may_stop),
        Entry('maintenance', 'announce work on a storage, master, machine or zone: meanwhile its'
              ' copies are not rebuilt, and it raises no alerts',
              argument('target', type=node, metavar='NODE|MACHINE',
                       help='id or name of a node, a `topology` label or its zone, or a host'),
              argument('--for', exclusive=True, type=policies.maintenance_period, dest='seconds',
                       metavar='DURATION', default=MAINTENANCE, help='when the maintenance expires,'
                       ' such as 30m (default: %s)' % period_text(MAINTENANCE)),
              flag('--end', exclusive=True, help='end the maintenance now'),
              make=lambda options: message(
                  SetMaintenance(options.target, 0 if options.end else options.seconds))),
        Entry('set primary', 'make this master the primary. No commit fails', NODE,
              kinds=[NodeKind.MASTER], make=commands.set_primary),
        Entry('kill',
              'stop a storage or an admin node, or disconnect a client to release its locks', NODE,
              kinds=LETTERS, make=lambda options: message(KillNode(options.node))),
        Entry('start', 'create a new cluster from the connected storages',
              flag('--force', help='start an existing cluster without the nodes that it is waiting'
                   ' for. Data that only they hold is lost, and they can rejoin only with empty'
                   ' databases'),
              destroys='with --force, what only the missing nodes have',
              shows='only show what would be lost by --force', make=commands.start,
              survey=surveys.forced_start, action=actions.start),
        Entry('stop', 'finish running commits, then stop all nodes',
              make=lambda options: message(SetClusterState(ClusterState.STOPPING))),
        Entry('set cluster', 'start (RUNNING) or stop (STOPPING) the cluster',
              argument('state', type=commands.cluster_state, metavar=commands.STATES),
              destroys='with STARTING_BACKUP, the same as `standby`',
              shows='only show what becoming a standby would remove', make=commands.set_cluster,
              survey=surveys.following, preview=surveys.preview_following, action=sites.set_state),
    ],
    'Add and remove nodes': [
        Entry('add', 'add PENDING storages to the cluster. They are empty until `tweak` assigns'
              ' them partitions. `add master HOST[:PORT]` adds a running master',
              argument('nodes', nargs='+', type=node, metavar='NODE',
                       help='id or name of a storage, or: all, or: master HOST[:PORT]'),
              argument('--replace', type=node, metavar='MASTER',
                       help='drop this master once the new one has joined'),
              flag('-n', '--dry-run', help='only check the new master'),
              for_master=masters.addition, make=commands.add),
        Entry('tweak', 'rebalance the partitions over the running storages, and create missing'
              ' copies. Storages that are down keep their partitions',
              flag('-n', '--dry-run', help='only show what would change'),
              argument('nodes', nargs='*', type=node, metavar='NODE', help=SUPPRESS),
              make=commands.tweak),
        Entry('drain', 'prepare a node for stopping, and wait until it is ready. A storage moves'
              ' its partitions to other storages and stays in the cluster. A primary master hands'
              ' over to another master', NODE,
              flag('--cancel', help='allow this storage to hold partitions again'),
              kinds=[NodeKind.STORAGE, NodeKind.MASTER], make=commands.drain),
        Entry('drop', 'remove a storage or a master from the cluster: drain it, then stop it. The'
              ' command waits; after Ctrl-C, the drop of a storage continues in the background. An'
              ' admin node that is down is no longer listed', NODE,
              flag('--now', exclusive=True,
                   help='do not replicate first. Partitions lack copies until you run `tweak`'),
              flag('--cancel', exclusive=True, help='stop dropping this storage, and keep it'),
              destroys="a storage's copies, with --now or if it is down",
              shows='only show what would be lost, or whether a master can be dropped',
              for_master=masters.removal, make=commands.drop,
              survey=lambda call: [Risk(partial(losses.drop, call.options))]),
    ],
    'Keep the copies healthy': [
        Entry('set replicas', 'the number of extra copies of each partition; run `tweak` afterwards'
              ' to create or remove copies',
              argument('replicas', type=number, metavar='N'),
              destroys='copies, if the number is lowered',
              make=lambda options: message(SetReplicas(options.replicas)),
              survey=described(losses.replicas)),
        Entry('set rebuild-after',
              'how long a storage may stay away before its copies are rebuilt on others',
              policies.value('rebuild-after'), make=commands.set_policy),
        Entry('set bypass-slow', 'whether the cluster continues without a slow or flapping machine,'
              ' and so with one copy fewer, or only warns',
              argument('is_on', type=boolean, metavar='true|false'),
              make=lambda options: message(SetBypassSlow(options.is_on))),
        Entry('set check-every', 'how often all copies are read and compared, in the background',
              policies.value('check-every'), make=commands.set_policy),
        Entry('check', 'compare the copies of partitions in the background, and repair those that'
              ' differ from the copy on NODE, or else from the majority. All transactions are'
              ' compared, or those from MIN_TID to MAX_TID. `check :` also runs `blobs check`',
              argument('arguments', nargs='*', type=commands.check_argument, metavar='PARTITIONS',
                       default=[(None, None)], help='[PARTITION]:[NODE]… [MIN_TID [MAX_TID]]; `:`'
                       ' means all partitions, and is the default'),
              destroys='with NODE, the records that differ from its copy', make=commands.check,
              survey=described(losses.check), action=actions.check),
    ],
    'Free space': [
        Entry('set keep-history',
              'how long old revisions are kept before the cluster removes them; 0 keeps none',
              policies.value('keep-history'),
              destroys='old revisions, if the time is shortened', make=commands.set_policy,
              survey=lazy('keep_history:survey'), preview=lazy('keep_history:preview')),
        Entry('set collect-every',
              'how often the cluster removes objects that neither the present state nor the kept'
              ' history refers to',
              policies.value('collect-every'),
              destroys='unreferenced objects, if it is turned on', make=commands.set_policy,
              survey=described(losses.collect_every)),
        Entry('pack', 'remove old revisions and unreferenced objects while applications keep'
              ' running. If an application compresses or encrypts its objects itself, pack from'
              ' that application, or use --no-gc',
              argument('--days', type=days, metavar='N', default=0, help='keep changes of the last'
                       ' N days: they can still be undone (default: 0, which removes the whole'
                       ' history)'),
              argument('--no-gc', action='store_false', dest='gc',
                       help='remove old revisions only, which is much faster'),
              destroys='history that a `keep-history` other than `all` keeps, or that a backup'
              ' lacks', shows='only show how'
              ' far back undo would reach, and how many objects are unreferenced',
              survey=lazy('packing:survey'), preview=lazy('packing:pack'),
              action=lazy('packing:pack')),
        query('print pack',
              'the time up to which the history was packed, and the progress of each storage',
              make=commands.printing('pack')),
        Entry('set pack-gc', 'whether packs remove unreferenced objects. Set `false` if other'
              ' databases refer to objects of this one',
              argument('collects', type=boolean, metavar='true|false'),
              destroys='unreferenced objects, if it is turned on',
              make=lambda options: message(SetPackGc(options.collects)),
              survey=described(losses.pack_gc)),
        Entry('set pack-metadata', 'whether packs remove the metadata (user, description) of'
              ' transactions that have no record left',
              argument('prunes', type=boolean, metavar='true|false'),
              destroys='transaction metadata, if it is turned on',
              make=lambda options: message(SetPackMetadata(options.prunes)),
              survey=described(losses.pack_metadata)),
        Entry('shrink', 'return unused space of the databases to the file systems, in the'
              ' background. Useful after a pack', make=lambda options: message(Shrink())),
        query('print holds',
              'each standby and backup, what it keeps from being removed, and until when',
              action=holds.describe),
        Entry('retire', 'end the holds and pins of a standby or backup that is no longer used',
              argument('holder', type=node, metavar='NAME', help='its name or id in `print holds`'),
              flag('--force', help='even if it was heard from recently'),
              destroys='history and blobs that only the holder needs',
              shows='only show what would end', survey=holds.survey_retire, preview=holds.retire,
              action=holds.retire),
        Entry('release', 'let automatic packs pass a backup or a standby that is no longer used',
              argument('holder', type=node, metavar='backup|KEY', help='`backup`, or the id of a'
                       ' backup directory or a standby in `print holds`'),
              destroys='history that the holder has not copied',
              make=lambda options: message(ReleaseHold(options.holder)),
              survey=described(losses.release)),
    ],
    'Restore and roll back': [
        setup('restore', 'restore the backup from its bucket into the new cluster, after all'
              ' machines were lost and deployed again',
              argument('--at', metavar='TID|TIME',
                       help='restore this point in time (default: the latest)'),
              argument('--branch', metavar='N', help='restore this timeline (default: the newest)'),
              argument('--from', dest='source', metavar='URL', help='restore the backup of an'
                       ' earlier cluster, as listed by -n (default: that of the latest)'),
              flag('--lost-blobs', help='restore all the rest if blobs are lost'),
              argument('--lost-store', metavar='URL', action='append', help='with --lost-blobs:'
                       ' restore without this s3://BUCKET/PREFIX of blobs if it refuses access; can'
                       ' be repeated'),
              argument('--dir', '--out', dest='directory', metavar='DIR', help='directory of the'
                       " bundles (default: ./%s; the backup's machine needs none)" % OUT),
              destroys="the new cluster's commits",
              shows='only list the backups, and show the plan'),
        Entry('truncate',
              'roll the cluster back to a tid, permanently removing all later transactions',
              argument('tid', nargs='+', metavar='TID', help='0x…, tid:N, a UNIX timestamp or a'
                       ' date: "2026-12-31 14:30" (UTC), "2026-12-31 14:30 +01:00"; 0x0 removes'
                       ' everything'),
              destroys='all later transactions',
              shows='only show how many transactions would be removed', make=commands.truncate,
              survey=lazy('truncation:survey'), preview=lazy('truncation:preview'),
              action=lazy('truncation:truncate')),
        Entry('set staging', 'remove the mark of a staging copy, so that --refresh can no longer'
              ' erase this cluster. Only a refresh sets the mark',
              argument('staging', choices=['false'], metavar='false'),
              make=lambda options: message(UnmarkStaging())),
        Entry('resume', 'end the suspensions that a restore, a truncation or a takeover began',
              flag('--accept-data', help='also accept incomplete data as it is, after an unfinished'
                   ' restore or migration, or a forced takeover'),
              destroys='what the suspended policies remove',
              shows='only show what may then be deleted', survey=holds.survey_resume,
              preview=holds.resume, action=holds.resume),
    ],
    'Keep blobs in S3': [
        Entry('set blob-store', 'where new blobs go: to an S3 bucket, or into the cluster',
              argument('store', metavar='s3://BUCKET/PREFIX|cluster',
                       type=typed(blobs.parse_store),
                       help='an empty prefix that only this cluster will use'),
              argument('--endpoint', metavar='URL', type=typed(parse_endpoint),
                       help='address of the store (default: as set before for this prefix, or else'
                       ' that of the AWS configuration)'),
              argument('--above', metavar='SIZE', type=typed(parse_size),
                       help='smaller blobs stay in the cluster (default: as set before, at first'
                       ' %s)' % exact_size(NO_BUCKETS.above)),
              flag('--take-over', help='become the owner of the prefix of another cluster, such as'
                   ' a lost one whose backup you will restore'),
              flag('--force', help='use a copy of a prefix even if it lacks objects'),
              action=lazy('blobs.blob_store:change')),
        query('print blobs', 'where new blobs go, the owner and the pins of each bucket, and the'
              ' state of deletion', action=lazy('blobs.blob_commands:describe')),
        Entry('blobs move', 'move existing blobs to where `blob-store` says, while applications'
              ' keep running. After an interruption, run it again',
              flag('-n', '--dry-run', help='only show what would move'),
              argument('--rate', type=number, metavar='MB/s', default=blobs.RATE,
                       help='average rate; 0 means no limit (default: %d)' % blobs.RATE),
              action=lazy('blobs.blob_commands:move')),
        check('blobs check',
              'find objects that are missing from the buckets, or have the wrong size',
              flag('--contents', help='also download and verify all objects'),
              action=lazy('blobs.blob_commands:check')),
        Entry('set blob-grace',
              'how long an object stays in the bucket after nothing needs it any more',
              policies.GRACE,
              destroys='unneeded objects in buckets, if the time is shortened',
              make=lambda options: message(SetDeletion(options.seconds, None, None)),
              survey=described(losses.blob_grace)),
        Entry('blobs suspend', 'stop deleting unreferenced objects from buckets',
              make=lambda options: message(SetDeletion(None, True, None))),
        Entry('blobs resume', 'delete unreferenced objects again, after `suspend`, a truncation, a'
              ' forced start, a takeover or a restore',
              destroys='unreferenced objects in buckets', survey=described(losses.resume_deletion),
              action=lazy('blobs.resuming:resume')),
        Entry('blobs unpin', 'stop keeping objects for a backup, a standby or a previous owner that'
              ' is gone for good. If it still exists, it loses blobs',
              argument('pin', metavar='PIN', help='its name, as `print blobs` shows it'),
              destroys='blobs that only the holder needs', survey=described(losses.unpin),
              action=lazy('blobs.unpinning:unpin')),
        Entry('blobs forget', 'declare a prefix gone for good, so that the cluster, backups and'
              ' migrations stop contacting it. This deletes nothing',
              argument('store', metavar='s3://BUCKET/PREFIX', type=typed(parse_url),
                       help='a prefix that gets no new blobs, and cannot be read'),
              argument('--endpoint', metavar='URL', type=typed(parse_endpoint),
                       help='address of its store, if the cluster has that prefix in several'),
              flag('--undo', help='use the prefix again'),
              flag('--force',
                   help='take errors of the store or of the credentials as a sign that it is gone'),
              destroys='access to the blobs in that prefix', shows='only count the affected blobs',
              survey=lazy('blobs.forgetting:survey'), preview=lazy('blobs.forgetting:forget'),
              action=lazy('blobs.forgetting:forget')),
    ],
    'Use a second site': [
        Entry('standby', 'make this cluster a read-only standby of the other site',
              destroys='transactions that only this site has',
              shows='only show what would be removed',
              make=lambda options: message(
                  SetClusterState(ClusterState.STARTING_BACKUP, refuses_drill=True)),
              survey=surveys.following, preview=surveys.preview_following),
        Entry('drill',
              'let this standby accept writes for a trial, while the other site stays active',
              flag('--end', help="save the drill's commits in `rescue-dir`, remove them, and"
                   ' replicate again'),
              destroys="with --end, the drill's commits", shows='only show what would happen',
              make=lambda options: message(Drill(options.end, options.dry_run)),
              survey=sites.survey_drill, preview=sites.drill, action=sites.drill),
        Entry('switchover', 'swap the roles of the active site and its standby, on either of them.'
              ' Nothing is lost, and writes pause for a few seconds',
              destroys="the active site's role, but no data",
              shows='only check that a switchover is possible', survey=sites.survey_switchover,
              action=sites.switch_over),
        Entry('takeover',
              'make this cluster the active site because the other one is lost, and fence that one',
              flag('--force', help='take over even if the data is incomplete, or if transactions'
                   ' that must be removed cannot be saved quickly'),
              destroys='transactions that were not replicated',
              shows='only show what this cluster has and lacks',
              make=lambda options: message(Takeover(options.dry_run, not options.force)),
              survey=sites.survey_takeover, preview=sites.set_state, action=sites.set_state),
        query('print rescued', 'the transactions that were saved on this machine before the cluster'
              ' became a standby. Needs no cluster',
              argument('directory', nargs='?', metavar='DIR',
                       help='default: the `rescue-dir` of the configuration'),
              needs='settings', action=lazy('rescued:run')),
    ],
    'Manage certificates': [
        cert('cert init',
             'create the certificate authority (CA) that signs all certificates of a cluster',
             validity(AUTHORITY_LIFETIME),
             flag('--renew',
                  help="extend the CA's validity. Certificates that it signed remain valid")),
        cert('cert node', 'create a certificate for a master, storage or admin node',
             validity(LIFETIME),
             flag('--renew',
                  help='replace the certificate and its key. Without --host, the hosts are kept'),
             NAME,
             argument('--host', dest='hosts', action='append', metavar='HOST', default=[],
                      help='name or IP address by which others connect to it; can be repeated'
                      ' (default: localhost)'),
             argument('--role', choices=NODES[1:],
                      help='the only kind of node that may use it (default: all three)')),
        cert('cert client', 'create a certificate for a client', validity(LIFETIME), RENEW, NAME,
             flag('--read-only', help='do not allow this client to write')),
        cert('cert operator', 'create a certificate for a neoctl user', validity(LIFETIME), RENEW,
             NAME),
        cert('cert monitor', 'create a certificate with which neoctl can look at the state of the'
             ' cluster, and do nothing else', validity(LIFETIME), RENEW, NAME),
        cert('cert revoke', 'revoke a certificate whose key was lost or stolen', NAME),
        cert('cert list',
             'one line per certificate: name | kind | last day | days left | hosts | problems'),
    ],
}
