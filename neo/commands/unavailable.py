"""Commands that are not listed, but known, so that their refusal says why."""
from ..cluster.monitoring.summary import Nothing
from .base.command import ClusterCommand, Output


class FlushLog(ClusterCommand):
    name = 'flush_log'
    help = ''

    def run(self) -> Output:
        raise Nothing('flush_log is not available in this version')
