"""What the installer does to `bypass-slow` so that a machine can restart beside a slow one."""
import socket
import time
from collections.abc import Iterator
from pathlib import Path
from tempfile import mkdtemp

import pytest

from ...cluster.monitoring.problems import SLOW
from ...protocol.packets import SetBypassSlow
from ...protocol.versions import NEO_2_6
from ...runtime.network.host_addresses import Address
from ...setup.install import bypasses
from ...setup.install.bypasses import Bypasses
from ..daemons import Cluster, wait_for
from ..former import Releases
from .copies import wait_complete


class Site:
    """A cluster of NEO 2.6, in which S1 is to restart."""

    def __init__(self, cluster: Cluster, releases: Releases, directory: Path) -> None:
        self.cluster = cluster
        self.releases = releases
        self._directory = directory

    def command(self, *others: Address) -> Bypasses:
        """Begin another run of the installer on the same machine.  `others` are listed before the
        cluster's admin node."""
        admin = self.cluster.admin_port.host, self.cluster.admin_port.number
        return Bypasses([*others, admin], None, mkdtemp(dir=self._directory),
                        self._directory / 'marker')

    def prepare_stop(self, command: Bypasses, slow: str = 'S2', stopping: str = 'S1') -> str:
        """Describe the cluster as the primary does after its verdict, which would take seconds."""
        found = self.cluster.describe()
        problems = SLOW.problem(text='slow'),
        found.nodes = tuple(node._replace(problems=problems) if node.id == slow else node
                            for node in found.nodes)
        nodes = [node for node in found.nodes if node.id in stopping.split()]
        return command.prepare_stop(found, nodes, may_pause=False)

    def policy(self) -> bool | None:
        policy: bool | None = self.cluster.describe().bypass_slow
        return policy


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    releases = Releases(NEO_2_6)
    with Cluster(storages=2, replicas=1, admin=True, spawn=releases, mysql=()) as cluster:
        wait_complete(cluster)
        yield Site(cluster, releases, tmp_path)


def test_the_policy_is_off_only_while_it_must_be(site: Site, monkeypatch: pytest.MonkeyPatch,
                                                 capsys: pytest.CaptureFixture[str]) -> None:
    check_the_slow_machine_itself(site)
    check_a_master_that_must_stay(site)
    check_a_restart(site)
    check_a_killed_command(site, capsys)
    check_an_admin_node_that_hangs(site)
    check_the_choice_of_the_operator(site)
    monkeypatch.setattr(bypasses, 'FAILOVER', 0)
    check_an_outage(site, capsys)
    check_a_failover_to_this_release(site)


def check_the_slow_machine_itself(site: Site) -> None:
    assert not site.prepare_stop(site.command(), slow='S1')
    assert site.policy() is True


def check_a_master_that_must_stay(site: Site) -> None:
    assert 'the only running master' in site.prepare_stop(site.command(), stopping='M1 S1')
    assert site.policy() is True


def check_a_restart(site: Site) -> None:
    command = site.command()
    assert 'S2 is slow' in site.prepare_stop(command)
    assert not site.prepare_stop(command)
    assert site.policy() is False
    command.resume()
    assert site.policy() is True


def check_a_killed_command(site: Site, capsys: pytest.CaptureFixture[str]) -> None:
    site.prepare_stop(site.command())
    assert 'is interrupted, repeat it' in capsys.readouterr().out
    site.command().resume()
    assert site.policy() is True


def check_an_admin_node_that_hangs(site: Site) -> None:
    site.prepare_stop(site.command())
    began = time.monotonic()
    with socket.create_server(('127.0.0.1', 0)) as silent:
        site.command(silent.getsockname()).resume()
    assert time.monotonic() - began < bypasses.FAILOVER
    assert site.policy() is True


def check_the_choice_of_the_operator(site: Site) -> None:
    command = site.command()
    site.prepare_stop(command)
    site.cluster.ask(SetBypassSlow(True))
    site.prepare_stop(command)
    assert site.policy() is True
    site.cluster.ask(SetBypassSlow(False))
    for each in command, site.command():
        site.prepare_stop(each)
        each.resume()
        assert site.policy() is False
    site.cluster.ask(SetBypassSlow(True))


def check_an_outage(site: Site, capsys: pytest.CaptureFixture[str]) -> None:
    command = site.command()
    site.prepare_stop(command)
    site.cluster.admin.stop()
    command.resume()
    site.releases.upgraded.add(site.cluster.admin.name)
    site.cluster.admin.start()
    wait_complete(site.cluster)
    assert 'repeat this command' in capsys.readouterr().out
    site.command().resume()
    assert site.policy() is True


def check_a_failover_to_this_release(site: Site) -> None:
    command = site.command()
    site.prepare_stop(command)
    site.releases.upgraded.add(site.cluster.master.name)
    site.cluster.master.stop()
    site.cluster.master.start()
    wait_for(lambda: site.policy() is False, 'the new primary has the policy')
    wait_complete(site.cluster)
    assert not site.prepare_stop(command)
    command.resume()
    assert site.policy() is True
