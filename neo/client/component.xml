<component prefix="neo.client">

  <import package="ZODB"/>

  <sectiontype name="NEOStorage" datatype=".config.NEOStorage" implements="ZODB.storage">
    <!-- docs/reference/options.md is generated from this file.  Defaults come from Storage(); a key without
         one ends its description with "Default: …" -->
    <key name="master_nodes" datatype=".config.masters" required="yes">
      <description>Addresses of the masters.  The default port is 10000.</description>
    </key>
    <key name="name" required="yes">
      <description>Cluster name.</description>
    </key>
    <key name="other-name">
      <description>
        Cluster name of the second site.  The application uses whichever site accepts writes.
        Default: one site.
      </description>
    </key>
    <key name="other-masters" datatype=".config.masters">
      <description>Addresses of the second site's masters.  Default: one site.</description>
    </key>
    <key name="read-only-fallback" datatype=".config.boolean">
      <description>
        Read from a standby while no listed site accepts writes; writes then raise `ReadOnlyError`.
        If false, all calls wait for a site that accepts writes.  Default: true with one site or
        with `read-only`, otherwise false.
      </description>
    </key>
    <key name="compress" datatype=".config.compress">
      <description>
        Compress new data.  Existing data is readable regardless of this setting.
      </description>
    </key>
    <key name="cache-size" datatype=".config.size">
      <description>Memory limit of this storage's cache.</description>
    </key>
    <key name="read-only" datatype=".config.boolean">
      <description>Open the storage read-only.</description>
    </key>
    <key name="logfile" datatype=".config.path">
      <description>
        Log to this file in addition to the Python logger `neo.client`.  Default: none.
      </description>
    </key>
    <key name="wait" datatype=".config.boolean">
      <description>Wait for the cluster when opening the storage.</description>
    </key>
    <key name="wait-timeout" datatype=".config.duration">
      <description>
        How long to wait for an unreachable cluster, both when opening the storage and later.
      </description>
    </key>
    <key name="server-sync" datatype=".config.boolean">
      <description>
        Ask the primary master for the last transaction whenever a transaction begins, so that it
        sees all earlier commits of every client.  If false, transactions can read cached objects
        during an outage, but may miss the latest commits of other processes.
      </description>
    </key>
    <key name="retry-after-vote" datatype=".config.boolean">
      <description>
        Whether a transaction that fails after its vote raises a retryable error, instead of
        `FailedAfterVote`.  Default: yes, unless it has other participants, such as SQL or mail.
      </description>
    </key>
    <key name="retry-reservation" datatype=".config.duration">
      <description>
        How long a retry after a `ConflictError` may reserve its objects, and wait for them; 0
        disables reservations.  The masters' `vote-timeout` is the upper limit.  How long this
        client waits for a long job in another process depends on that job's setting.
      </description>
    </key>
    <key name="slow-after" datatype=".config.duration">
      <description>
        Log commits and reads that take at least this long, and show them on the status page; 0
        disables this.
      </description>
    </key>
    <key name="pack-gc" datatype=".config.boolean">
      <description>
        If false, packs remove only old revisions, and keep unreferenced objects, to which other
        databases may refer.  The cluster applies this to every client's packs until `neoctl set
        pack-gc true`.  Opening a lasting database beside this one has the same effect, unless this
        key or the operator has set `pack-gc true`.  Default: the cluster's setting.
      </description>
    </key>
    <key name="read-ahead" datatype=".config.boolean">
      <description>
        Load objects together with those that are likely to be needed next.  Read-ahead pauses
        automatically while those go unused.
      </description>
    </key>
    <key name="topology" datatype=".config.label">
      <description>
        Where this application runs, such as `zone/machine`.  Reads prefer a copy on the same
        machine, then the storage whose `topology` is equal or shares the most leading levels.
        Default: none.
      </description>
    </key>
    <key name="ca" datatype=".config.path">
      <description>
        Certificate of the cluster's certificate authority (CA).  Together with `cert` and `key`, it
        enables TLS.  Default: no TLS.
      </description>
    </key>
    <key name="cert" datatype=".config.path">
      <description>This application's TLS certificate.  Default: none.</description>
    </key>
    <key name="key" datatype=".config.path">
      <description>This application's TLS private key.  Default: none.</description>
    </key>
    <key name="secret-file" datatype=".config.path">
      <description>
        File with the cluster's shared secret, if it uses one instead of certificates.  Default: none.
      </description>
    </key>
    <key name="other-ca" datatype=".config.path">
      <description>
        Like `ca`, for the second site.  Default: the second site is protected like the first.
      </description>
    </key>
    <key name="other-cert" datatype=".config.path">
      <description>Like `cert`, for the second site.  Default: see `other-ca`.</description>
    </key>
    <key name="other-key" datatype=".config.path">
      <description>Like `key`, for the second site.  Default: see `other-ca`.</description>
    </key>
    <key name="other-secret-file" datatype=".config.path">
      <description>Like `secret-file`, for the second site.  Default: see `other-ca`.</description>
    </key>
    <key name="blob-dir" datatype=".config.path">
      <description>
        Directory that caches the blob files that were read or written.  Processes on one machine
        may share it.  Default: a temporary directory in `TMPDIR` or /var/tmp.
      </description>
    </key>
    <key name="shared-blob-dir" datatype=".config.boolean">
      <description>
        Never remove files from `blob-dir`, regardless of `blob-cache-size`.  Use this if several
        machines share the directory.
      </description>
    </key>
    <key name="blob-cache-size" datatype=".config.size">
      <description>
        Approximate size limit of `blob-dir`.  The least recently used files are removed, and
        fetched again when needed.  Default: no limit, or 1GB in a temporary directory.
      </description>
    </key>
    <key name="client" datatype=".config.label">
      <description>
        Save the cache to a file with this name prefix, and load it at the next start.  Each process
        has its own file, no larger than `cache-size`.  Default: the cache is not saved.
      </description>
    </key>
    <key name="var" datatype=".config.path">
      <description>
        Directory for the cache files of `client`.  Default: the current directory.
      </description>
    </key>
  </sectiontype>

  <sectiontype name="NEOStorageFromEnvironment" implements="ZODB.storage"
               datatype=".environment.NEOStorageFromEnvironment">
    <!-- Any key of NEOStorage, or allow-staging: its value if the variable is not set. -->
    <key name="+" attribute="defaults"/>
  </sectiontype>

</component>
