"""How the backup job reaches the admin node of its machine, whose configuration is in `file`."""
from ...cluster.monitoring.summary import Nothing
from ...commands.base.admins import (Admins, admin_addresses, admin_protection, cluster_names,
                                     required_masters)
from ...commands.base.connection import AnswerType, Request
from ...configuration.conf_syntax import UsageError
from ...runtime.ask import NoAnswer
from .. import neoctl

NO_CLUSTER = UsageError, NoAnswer, Nothing


def run_neoctl(file: str, *arguments: str) -> int:
    """Return the exit status, or raise one of NO_CLUSTER."""
    status: int = neoctl.run(neoctl.parser().parse_args(['-f', file, *arguments]))
    return status


def ask(file: str, request: Request[AnswerType]) -> AnswerType:
    options = neoctl.parser().parse_args(['-f', file])
    admins = Admins(admin_addresses(options), None, admin_protection(options),
                    *cluster_names(options), required_masters(options))
    answer: AnswerType = admins(request)
    return answer
