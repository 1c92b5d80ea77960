"""What neoctl hears from the admin node."""
from ..cluster.addresses import readable
from ..cluster.nodes.node import handles
from ..protocol.packets import (AddStorages, ChangeMasters, Check, DescribeCluster,
                                DescribeConflicts, DescribeHolds, Drill, DropStorage, Error,
                                Finalize, ForceStart, ForgetAdmin, ForgetBucket, Identify, KillNode,
                                PlanFollowing, PlanForcedStart, PlanHistory, ReleaseHold,
                                ResumePolicies, Retire, RetireHolder, SetBlobStore, SetClusterState,
                                SetDeletion, SetMaintenance, SetPackGc, SetPackMetadata, SetPolicy,
                                SetPrimary, SetReplicas, Shrink, Switchover, Takeover, Truncate,
                                Tweak)
from ..protocol.types import ErrorCode, NodeKind

ADMIN = NodeKind.ADMIN


@handles(Identify.Answer, sender=ADMIN)
def accepted(ctl, peer, answer, context):
    ctl.accept(peer, ADMIN, answer.id)
    if not peer.knows(ctl.request):
        ctl.fail('the admin node at %s runs an older release, without this command: upgrade it'
                 % readable(peer.address), unsupported=True)
        return
    ctl.ask(peer, ctl.request)
    ctl.was_asked = True


@handles(DescribeCluster.Answer, SetClusterState.Answer, ForceStart.Answer,
         PlanForcedStart.Answer, DescribeConflicts.Answer, AddStorages.Answer,
         ChangeMasters.Answer, SetBlobStore.Answer, SetDeletion.Answer, ForgetBucket.Answer,
         DescribeHolds.Answer, RetireHolder.Answer, ResumePolicies.Answer,
         Check.Answer, Tweak.Answer, DropStorage.Answer, SetReplicas.Answer, KillNode.Answer,
         Retire.Answer, SetPackGc.Answer, SetPrimary.Answer, Shrink.Answer, Truncate.Answer,
         PlanFollowing.Answer, SetPolicy.Answer, SetPackMetadata.Answer, PlanHistory.Answer,
         SetMaintenance.Answer, ReleaseHold.Answer, ForgetAdmin.Answer, Switchover.Answer,
         Takeover.Answer, Drill.Answer, Finalize.Answer, sender=ADMIN)
def answered(ctl, peer, answer, context):
    ctl.answered(peer, answer)


@handles(Error, sender=ADMIN)
def refused(ctl, peer, error, context):
    if peer.identified:
        ctl.may_repeat = error.error == ErrorCode.NOT_READY
        ctl.fail(error.message, error.error == ErrorCode.VERSION)
    else:
        ctl.connect_failed(peer.address, error.message)
