<component prefix="neo.client">

  <import package="ZODB"/>

  <sectiontype name="NEOStorage" datatype=".config.NEOStorage" implements="ZODB.storage">
    <!-- docs/options.md is made of this.  Defaults are those of Storage(); what happens without a
         value stands in the last sentence: "Default: …" -->
    <key name="master_nodes" datatype=".config.masters" required="yes">
      <description>Addresses of the masters.</description>
    </key>
    <key name="name" required="yes">
      <description>Name of the cluster.</description>
    </key>
    <key name="compress" datatype=".config.compress">
      <description>
        Compress what is written.  Data that are there already are read whatever this says.
      </description>
    </key>
    <key name="cache-size" datatype=".config.size">
      <description>Memory for the cache of this storage.</description>
    </key>
    <key name="read-only" datatype=".config.boolean">
      <description>Refuse to write.</description>
    </key>
    <key name="logfile" datatype=".config.path">
      <description>
        Log to this file too, beside the logger `neo.client` of Python.  Default: none.
      </description>
    </key>
    <key name="wait" datatype=".config.boolean">
      <description>Wait for the cluster when the storage is opened.</description>
    </key>
    <key name="wait-timeout" datatype=".config.duration">
      <description>
        How long to wait for a cluster that can't be reached, at the opening and later.
      </description>
    </key>
    <key name="server-sync" datatype=".config.boolean">
      <description>
        Ask the primary master for the last transaction whenever a transaction begins, which then sees
        all that any client had committed before.
      </description>
    </key>
    <key name="retry-after-vote" datatype=".config.boolean">
      <description>
        If false, a transaction that fails after its vote raises `FailedAfterVote`, which is not retried.
        Set it to false if transactions also write to another database or send mail.
      </description>
    </key>
    <key name="slow-after" datatype=".config.duration">
      <description>
        Log commits and reads for which the application has waited so long, and show them on the status
        page; 0: none.
      </description>
    </key>
    <key name="pack-gc" datatype=".config.boolean">
      <description>
        If false, packs remove old revisions only, and keep objects that nothing refers to: other
        databases may refer to them.  The cluster remembers it for all who pack, until `neoctl set
        pack-gc true`.  Default: as the cluster was told.
      </description>
    </key>
    <key name="read-ahead" datatype=".config.boolean">
      <description>
        Load objects together with those that they refer to.  It switches itself off for a while where
        these are not used.
      </description>
    </key>
    <key name="ca" datatype=".config.path">
      <description>
        Certificate of the authority of the cluster: with it, and with `cert` and `key`, connections
        have TLS.  Default: no TLS.
      </description>
    </key>
    <key name="cert" datatype=".config.path">
      <description>Certificate of this application, for TLS.  Default: none.</description>
    </key>
    <key name="key" datatype=".config.path">
      <description>Private key of this application, for TLS.  Default: none.</description>
    </key>
    <key name="secret-file" datatype=".config.path">
      <description>
        File with the secret of the cluster, if that has one instead of TLS.  Default: none.
      </description>
    </key>
    <key name="blob-dir" datatype=".config.path">
      <description>
        Folder for the files of blobs that were read or written.  Processes of one machine may share
        it.  Default: a temporary one in `TMPDIR` or /var/tmp.
      </description>
    </key>
    <key name="shared-blob-dir" datatype=".config.boolean">
      <description>
        Never remove files from `blob-dir`, whatever `blob-cache-size` says: for a folder that several
        machines share.
      </description>
    </key>
    <key name="blob-cache-size" datatype=".config.size">
      <description>
        About how much to keep in `blob-dir`.  Files that were not used for longest are removed, and
        read from the cluster again when they are needed.  Default: no limit, or 1GB in a temporary
        folder.
      </description>
    </key>
    <key name="client" datatype=".config.file_name">
      <description>
        Save the cache in a file whose name begins so, and start with it the next time.  Each process
        has a file of its own, as large as `cache-size` at most.  Default: the cache is not saved.
      </description>
    </key>
    <key name="var" datatype=".config.path">
      <description>
        Folder for the files of `client`.  Default: the current folder.
      </description>
    </key>
  </sectiontype>

</component>
