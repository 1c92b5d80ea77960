"""An operator cannot make a master the primary if its peers refuse its certificate."""
# ruff: noqa: F811
import pytest

from neo.configuration.certificates import issue
from neo.protocol.types import NodeState

from ..commands import run_command
from .test_refused_nodes import PAST, Site, site  # noqa: F401


@pytest.mark.release
def test_set_primary_refuses_an_expired_master(site: Site) -> None:
    primary, expired, _ = site.primary_first()
    issue(site.ca, expired, 'node', [], 1, True, PAST)
    site.wait_refused(site.ids(expired), NodeState.RUNNING)
    files = ['--%s=%s' % item for item in site.tls.items()]
    master = 'master' + expired[-1]
    done = run_command('neoctl', '-a', site.admin_port, *files, 'set', 'primary', master)
    assert done.returncode == 1 and 'cannot reconnect' in done.stderr
    assert site.primary_first()[0] == primary
