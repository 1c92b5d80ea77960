"""Hosts that are cut off from each other, as networks do it: what is sent is lost, and nobody is
told; tools/stress --hosts does more of it, for longer."""
from contextlib import closing
from dataclasses import replace

import pytest

from neo.protocol.types import ClusterState

from ..daemons import Cluster, wait_for
from ..life.life import Life
from ..life.load import CALM
from ..life.operations.faults import isolated, primary_host
from ..life.presets import PRESETS
from ..network import Network, NoNetwork


@pytest.fixture(autouse=True)
def possible():
    try:
        Network(0).close()
    except NoNetwork as error:
        pytest.skip(str(error))


@pytest.mark.release
def test_one_of_three_is_cut_off(tmp_path):
    with closing(Life(1, tmp_path, print, preset=PRESETS['hosts'])) as life:
        life.begin()
        life.start_load(CALM)
        hosts = life.network.hosts
        for how, distance in ('cut off', 0), ('silence', 1):
            victim = (hosts.index(primary_host(life)) + distance) % 3
            client = life.load.clients[victim]
            warnings = client.log().count('waiting for ')
            with isolated(life, how, hosts[victim]) as others_continue:
                assert others_continue
                life.live.cluster.wait_log(client, 'waiting for ', warnings + 1)
            life.load.await_commits()
        life.end()


@pytest.mark.release
def test_two_halves(tmp_path):
    """The half with the primary continues; the other one says which nodes it waits for."""
    preset = replace(PRESETS['hosts'], shape={'masters': 2, 'storages': 2, 'replicas': 1})
    with closing(Life(2, tmp_path, print, preset=preset)) as life:
        life.begin()
        life.start_load(CALM)
        cluster, here = life.live.cluster, primary_host(life)
        number = life.network.hosts.index(here)
        names = cluster.master_daemons[number].name, cluster.storages[number].name

        def waits():
            found = cluster.describe()
            return (found.state == ClusterState.RECOVERING
                    and found.reason.startswith('waiting for ')
                    and all(name in found.reason for name in names))

        # The admin node is on the operator's host, which stays with the other half.
        with isolated(life, 'cut off', *life.network.others(here)) as others_continue:
            assert others_continue
            wait_for(waits, 'the other half waits for %s and %s' % names, interval=.1)
        life.load.await_commits()
        assert primary_host(life) is here
        life.end()


@pytest.mark.release
def test_other_tests_are_not_concerned():
    """Whatever was started while there was a network."""
    network = Network(1)
    try:
        with Cluster(network=network, admin=True) as cluster:
            cluster.wait_state('RUNNING')
    finally:
        network.close()
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
