"""What the help and the reference of a command say after its summary."""

DETAILS = {
    'watch': """The view omits clients, and is refreshed every 2 s. A file or a pipe gets only views
        that have changed.""",
    'print rescued': """Run it on the machine of the admin node that saved them.""",
    'print holds': """The deadline of a hold advances with its holder. A standby also holds for its
        own backups: list those at its site.""",
    'top': """The storages read no blob files, and your application's code is not needed. Ctrl-C
        cancels the scan. If a storage is lost, the scan continues on other copies.""",
    'init': """It needs the `tls` extra. Host names must resolve here and on all machines. For a
        later change, name the same directory and no hosts.

        The directory has the bundles (`HOST.tar`, `application.tar`), the `settings/` that you
        edit, `install.pyz` for machines without NEO, the operator's `neoctl.conf`, and
        `cluster.json` with the hosts and options. The CA's key in `ca/` is in no bundle.
        `backup.key` and `backup-aws.conf` are only in the bundle of the backup's machine.""",
    'deploy': """It uses `ssh`, and `sudo` unless it logs in as root. It rewrites outdated bundles,
        then locks and checks all machines. It refuses a skipped release, connected peers that are
        too old, and a lack of disk space, and warns if there is no recent backup.

        It changes one machine at a time, the primary's last, and restarts only nodes whose programs
        or settings differ. A cluster with one copy or fewer than three masters has to pause;
        without a terminal, that needs `-y`. It waits 10 minutes until nodes may stop, and 2 minutes
        for their return. If they do not return, it restores that machine's programs and files, and
        stops.

        After Ctrl-C, a machine finishes its step; repeat the command to do the rest. It never
        removes a node, undoes a revocation, or creates a data directory that has disappeared.""",
    'install': """Run it as root, and with `--restart` on one machine at a time. A new node joins
        the cluster; a dropped one stays out. New versions of files that you edited go to
        `/etc/neo/proposed`, but `--restart` and `deploy` replace `neo.conf`, and move its edits to
        `local.conf`. Supervisor restarts the nodes of a machine that gets a master.

        It refuses a damaged, foreign or outdated bundle, an unknown host, a port in use, another
        CA, an expired certificate, a clock that is 5 minutes off, a missing data or backup
        directory, another cluster's files, a handwritten `neo.conf`, and a Python that the user
        `neo` cannot run.

        `--zope` keeps the previous file as `zope.conf.before-neo`. It is refused if the site has a
        database and the cluster is empty: migrate first.""",
    'finalize': """Refused during a switchover, and while a node, application, backup or standby may
        still need the old formats. `deploy` never finalizes.""",
    'uninstall': """Run it as root. Refused unless the cluster confirms that this machine's storage
        and master were dropped.""",
    'restore': """The backup's machine does the work, and then starts the next backup. To resume,
        repeat the same options. Without a terminal, a question needs `-y`.

        Refused while applications are connected, on a standby, and if the cluster already has the
        site's data, or 50 transactions of its own.""",
    'maintenance': """The node may already be down. Corrupt records, a cluster that is not serving,
        and trouble with the only readable copy of a partition are still reported.

        No other machine is bypassed meanwhile, so a slow one slows the site.

        Maintenance lasts at most 30 days; repeat the command to extend it. Only time in which the
        cluster serves counts. When it ends, a storage that has been away for `rebuild-after` is
        rebuilt at once.""",
    'set primary': """Refused if the master is down, lacks `state` while other masters have one, or
        if too few voters are connected.""",
    'kill': """A storage remains a member, and a client reconnects. Refused for masters, and for a
        storage with the only copy of a partition.""",
    'start': """An existing cluster starts automatically. Refused if there are fewer storages than
        configured copies. `--force` needs the state RECOVERING, and a copy of each partition.""",
    'stop': """Clients keep running, and wait for the cluster to return.""",
    'set cluster': """STARTING_BACKUP is like `standby`, but also follows a site that is in a drill,
        which makes that the active site. STOPPING_BACKUP begins a drill without asking.""",
    'add': """A master's default port is 10000. After a timeout or Ctrl-C, repeat the command. A
        master that has moved with its state file keeps its id. A master is refused if it belongs to
        another cluster, is already a member under another name, advertises another address, or has
        no master's certificate for this host.

        Adding a storage that was replaced erases its old database. While a copy is missing or
        damaged, `add all` leaves such a storage out.""",
    'tweak': """Replication runs in the background, and old copies stay until the new ones are
        complete. Refused if fewer storages run than there are configured copies.""",
    'drain': """A short stop needs only `may-stop`. Replication continues after Ctrl-C. A drained
        storage raises no alert when it is down, and stays empty until `--cancel` and `tweak`.

        Refused if too few storages would remain for the configured copies, or if no other master
        can become the primary.""",
    'drop': """A storage that is down is dropped immediately, as with `--now`. Until `tweak` has
        created new copies, another failure can lose data. Both are refused if the storage has the
        only copy of a partition, or may have the only intact copy of a record.

        Give a master by id or address if a storage has the same name. Refused if the remaining
        voters could not elect a primary: first drop the masters that are down.""",
    'set replicas': """N is at most 15, and the cluster needs more than N storages.""",
    'check': """`5:` is partition 5. `3:S2` is partition 3, with the copy on S2 as the reference,
        and `:S2` is all partitions on S2. Tids are written as for `truncate`. `print summary` shows
        the progress and the result. Refused while another manual check runs.""",
    'set keep-history': """Before it shortens that time or resumes a suspended policy, it shows what
        could no longer be undone, and how backups and standbys are affected.""",
    'pack': """With mounted databases, first set `pack-gc` to `false`. The command waits for all
        running storages. If `--days` reaches further back than the history that `keep-history` has
        left, the pack keeps all unreferenced objects, because it cannot tell when they were
        unlinked. To remove them, give no more days than `keep-history`. Refused while a pack to a
        different time runs.""",
    'set pack-gc': """It applies to the packs of all clients. After `false`, a running pack restores
        the objects that it has removed.""",
    'shrink': """Each storage logs when it has finished.""",
    'retire': """Packs may then remove what the holder has not copied. If it has a pin, it may lose
        blobs, also in its existing restore points. Alerts about that backup's check end, and after
        an outage the cluster no longer waits to learn whether that standby has taken over.

        Stop the holder first, or it registers again. Refused for a standby that was heard from
        within a day, and a backup or pin within 60 hours. NAME can also be a pin or a backup's
        path. Removing a pin needs the bucket's credentials; a site's pin stays while another
        cluster owns the prefix.""",
    'release': """Unlike `retire`, it leaves the pins. The most recent backup
        keeps its hold until `release backup`.""",
    'truncate': """Refused while a pack runs. Except for 0x0, TID must be between the first and the
        last transaction, and not in packed history.""",
    'resume': """It resumes `keep-history`, `collect-every` and deletion in buckets, also after a
        forced start. `blobs suspend` stays in effect. Refused during a restore, and on a
        standby.""",
    'set blob-store': """After `--take-over`, the previous owner keeps a pin, and deletion is
        suspended.""",
    'blobs suspend': """A running round stops too. The cluster warns until you resume.""",
    'blobs unpin': """It changes only prefixes that this cluster owns. A holder that still runs pins
        them again.""",
    'standby': """Transactions that only this cluster has are saved in `rescue-dir`, and
        removed.""",
    'drill': """`--end` is refused while the other site cannot be reached.""",
    'switchover': """It returns once both sites have their new roles. After Ctrl-C, the switchover
        continues in the background.""",
    'takeover': """Transactions that were not replicated are missing. The other site turns read-only
        as soon as it learns of the takeover.""",
    'cert init': """All nodes and clients need `ca.crt`, and need it again after `--renew`. Keep
        `ca.key` secret: anyone who has it can issue certificates for your cluster.

        The `cert` commands need the `tls` extra, but no cluster. With bundles, their directory is
        `neo-cluster/ca`. No certificate outlives the CA. Each `NAME.key` must belong to the user
        that runs the process.""",
    'cert node': """A renewal keeps the role unless you give another.""",
    'cert client': """It does not authorize administration. A renewed read-only certificate stays
        read-only.""",
    'cert monitor': """It allows `print`, `watch` and `may-stop`.""",
    'cert revoke': """Earlier certificates of that name are revoked too. Nodes refuse them once they
        have the new `ca.crt`.""",
}
