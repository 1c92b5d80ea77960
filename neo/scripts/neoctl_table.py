"""The commands of neoctl, by task (docs/contributing.md, "Add a command or an option")."""
from ..commands import (alerts, cert, check, copies, finalize, holds, inspect, keep_history, log,
                        masters, nodes, pack, rescued, resume, sites, start_stop, state, storages,
                        summary, switchover, top, truncate, watch)
from ..commands.base.command import Command
from ..commands.blobs import check as blobs_check
from ..commands.blobs import deletion, forget, move, status, store
from ..setup.commands import deploy, init, install, replace_zeo
from .restore_command import Restore
from .scale_down_command import ScaleDown

PREFIXES = {
    'print': 'show the state of the cluster',
    'set': 'change the cluster',
    'blobs': 'move, check and delete blobs in S3 buckets',
    'cert': 'create, revoke and list TLS certificates. Needs no cluster',
}
TABLE: dict[str, list[type[Command]]] = {
    'Inspect the cluster': [
        summary.PrintSummary,
        watch.Watch,
        state.PrintNode,
        state.PrintPt,
        state.PrintCluster,
        state.PrintPrimary,
        state.PrintIds,
        alerts.AlertTest,
    ],
    'Investigate the data': [
        log.Log,
        inspect.Inspect,
        top.Top,
    ],
    'Install and upgrade': [
        init.Init,
        deploy.Deploy,
        install.Install,
        replace_zeo.ReplaceZeo,
        finalize.Finalize,
        install.Uninstall,
    ],
    'Start and stop': [
        nodes.MayStop,
        nodes.Maintenance,
        masters.SetPrimary,
        nodes.Kill,
        start_stop.Start,
        start_stop.Stop,
        start_stop.SetCluster,
    ],
    'Add and remove nodes': [
        storages.Add,
        storages.Tweak,
        storages.Drain,
        storages.Drop,
        ScaleDown,
    ],
    'Keep the copies healthy': [
        copies.SetReplicas,
        copies.SetRebuildAfter,
        copies.SetBypassSlow,
        check.SetCheckEvery,
        check.Check,
    ],
    'Free space': [
        keep_history.SetKeepHistory,
        pack.SetCollectEvery,
        pack.Pack,
        pack.PrintPack,
        pack.SetPackGc,
        pack.SetPackMetadata,
        pack.Shrink,
        holds.PrintHolds,
        holds.Retire,
        holds.Release,
    ],
    'Restore and roll back': [
        Restore,
        truncate.Truncate,
        resume.SetStaging,
        resume.Resume,
    ],
    'Keep blobs in S3': [
        store.SetBlobStore,
        status.PrintBlobs,
        move.BlobsMove,
        blobs_check.BlobsCheck,
        deletion.SetBlobGrace,
        deletion.BlobsSuspend,
        deletion.BlobsResume,
        deletion.BlobsUnpin,
        forget.BlobsForget,
    ],
    'Use a second site': [
        sites.Standby,
        sites.Drill,
        switchover.Switchover,
        sites.Takeover,
        rescued.PrintRescued,
    ],
    'Manage certificates': [
        cert.CertInit,
        cert.CertNode,
        cert.CertClient,
        cert.CertOperator,
        cert.CertMonitor,
        cert.CertRevoke,
        cert.CertList,
    ],
}
