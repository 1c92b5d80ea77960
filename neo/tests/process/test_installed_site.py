"""Slips against three installed machines.  They share one test, because installing takes long."""
import json
import os
import shutil
import signal
from collections.abc import Iterator
from contextlib import ExitStack, closing
from datetime import datetime, timezone
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from ...configuration import certificates
from ...configuration.conf_syntax import UsageError
from ...scripts import neoctl
from ...setup.bundles import init, sites
from ...setup.bundles.bundle import read_bundle
from ...setup.bundles.changeover import Changeover
from ...setup.bundles.config_files import ETC, tls_paths
from ...setup.deploy import target, withdrawal
from ...setup.install.peers import Peers
from ...setup.install.restarts import nodes_of
from ..daemons import wait_for
from ..needs import need, need_package
from ..network import Network, NoNetwork
from ..sick_machines import cycle
from .installed import Machine

OUT = Path('neo-cluster')


def run(*arguments: object) -> None:
    assert neoctl.main(list(map(str, arguments))) == 0


def bundle(out: Path, machine: Machine) -> Path:
    return out.resolve() / (machine.host + '.tar')


def facts(machines: list[Any]) -> Any:
    return {machine: machine.ask('facts') for machine in machines}


@pytest.fixture
def machines(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[Machine]]:
    need_package('supervisor')
    monkeypatch.chdir(tmp_path)
    with ExitStack() as stack:
        try:
            network = stack.enter_context(closing(Network(3)))
        except NoNetwork:
            need('network namespaces', False)
        machines = [stack.enter_context(closing(Machine(host, tmp_path))) for host in network.hosts]
        run('init', *[machine.host for machine in machines])
        shutil.copytree(OUT, 'old')
        run('init', '--renew')
        installing = [machine.start('neo.scripts.neoctl', 'install', bundle(OUT, machine))
                      for machine in machines]
        for process in installing:
            assert process.wait(120) == 0, process.log()
        yield machines


@pytest.mark.release
def test_slips(machines: list[Machine]) -> None:
    check_a_renewed_old_copy(machines[0])
    check_an_old_bundle_for_applications(machines[1])
    check_a_second_user(machines[1])
    check_another_database(machines[0])
    check_a_removal(machines[0], machines[2])
    check_a_change_of_the_ca(machines)


@pytest.mark.release
def test_a_restart_ends_the_bypass_of_another_machine(machines: list[Machine]) -> None:
    restarted, observer, sick = machines

    def summary() -> str:
        return observer.neoctl('print', 'summary')
    wait_for(lambda: 'any 1 machine' in summary(), 'all copies are up to date')
    pid = sick.pid_of('storage_1')
    with cycle(partial(os.kill, pid, signal.SIGSTOP), .9,
               partial(os.kill, pid, signal.SIGCONT), .1):
        wait_for(lambda: 'bypassed: it gets no' in summary(), 'the bypass', 90)
        # `install --restart` would build an environment, which needs a package index.
        peers = Peers(read_bundle(str(bundle(OUT, restarted))), tls_paths(ETC, 'node'), '.')
        nodes = nodes_of(peers.describe(), restarted.host)
        why_stay = partial(peers.why_nodes_stay, nodes=nodes, may_pause=False)
        assert 'commits would wait for a second copy' in str(why_stay(peers.describe()))
        wait_for(lambda: not why_stay(peers.describe()), 'it has caught up', 60)


def check_a_renewed_old_copy(machine: Machine) -> None:
    run('init', '--renew', '--dir', 'old')
    with pytest.raises(UsageError, match='--old-copy'):
        target.bundles_for(sites.read_site(Path('old')), facts([machine]), False)


def check_an_old_bundle_for_applications(machine: Machine) -> None:
    machine.neoctl('install', OUT.resolve() / 'application.tar', '--user', 'neo')
    old = Path('old/application.tar').resolve()
    process = machine.start('neo.scripts.neoctl', 'install', old, '--old-copy')
    wait_for(lambda: 'Continuing in' in process.log(), 'the countdown begins')
    process.signal(signal.SIGINT)
    assert process.wait() != 0
    assert 'add --old-copy' in machine.neoctl('install', old, status=1)
    assert 'would be undone' in machine.neoctl('install', old, '--old-copy', '-y')


def check_a_second_user(machine: Machine) -> None:
    install = 'install', OUT.resolve() / 'application.tar'
    machine.neoctl(*install, '--old-copy', '-y')
    with open(machine.root / 'etc/passwd', 'a') as users:
        users.write('nobody:x:65534:65534::/:/bin/false\n')
    key = machine.root / 'etc/neo/clients/main/application.key'
    owner = key.stat().st_uid
    conf = Path('zope.conf').resolve()
    conf.write_text('<zodb_db main>\n<filestorage>\npath /nonexistent\n</filestorage>\n'
                    'mount-point /\n</zodb_db>\n')
    shutil.chown(conf, 65534)
    for options in ('--user', 'nobody'), ('--zope', conf):
        refusal = machine.neoctl(*install, *options, status=1)
        assert '`chown nobody /%s`' % key.relative_to(machine.root) in refusal
    assert '%include' not in conf.read_text()
    assert '+%include' in machine.neoctl(*install, '--zope', conf, '--user', 'neo')
    machine.neoctl(*install, '--zope', conf)
    assert key.stat().st_uid == owner
    shutil.chown(key, 65534)
    assert 'take over /var/cache/neo/main' in machine.neoctl(*install, '--user', 'nobody')


def check_another_database(machine: Machine) -> None:
    local = machine.root / 'etc/neo/local.conf'
    local.write_text('[storage_1]\ndatabase = /var/lib/neo/other.sqlite\n')
    assert 'from its data' in machine.neoctl('install', '-n', bundle(OUT, machine), status=1)
    local.write_text('')


def check_a_removal(machine: Machine, removed: Machine) -> None:
    out = shutil.copytree(OUT, Path('removed'))
    run('init', '--remove', removed.host, '--dir', out)
    refusal = machine.neoctl('install', '-n', bundle(out, machine), status=1)
    assert '`neoctl drop S' in refusal and '`neoctl drop M' in refusal
    run('cert', 'revoke', removed.host, '--dir', out / 'ca')     # it was stolen
    run('init', '--renew', '--dir', out)
    machine.neoctl('install', '-n', bundle(out, machine))


class Watched:
    """Checks after each request to a machine that all machines still accept each other."""

    def __init__(self, machine: Machine, machines: list[Machine]) -> None:
        self.host = machine.host
        self._machine = machine
        self._machines = machines

    def ask(self, *request: Any) -> Any:
        answer = self._machine.ask(*request)
        for holder in self._machines:
            for verifier in self._machines:
                assert certificates.is_accepted(holder.read('node.crt'), verifier.read('ca.crt'))
        return answer


def recover_stolen(machines: list[Machine], out: Path) -> None:
    """Write the directory of `init --recover stolen`, which itself needs sshd."""
    state = Changeover(is_stolen=True, old_ca=machines[0].read('ca.crt'), trusts_old_ca=True)
    for machine in machines:
        state.read.append(machine.host)
        state.old_files[machine.host] = {'/etc/neo/' + name: machine.read(name)
                                         for name in ('node.crt', 'node.key')}
    layout = sites.read_site(OUT).layout
    with init.new_directory(out, layout) as draft:
        state.save(draft)
        init.write(layout, draft, out.resolve(), datetime.now(timezone.utc), None,
                   [machines[0].ask('facts')])


def check_a_change_of_the_ca(machines: list[Machine]) -> None:
    def withdraw(flag: str) -> None:
        options = neoctl.shared_parser().parse_args(['deploy', '--withdraw-ca', flag])
        watched = [Watched(machine, machines) for machine in machines]
        withdrawal.change_over(sites.read_site(out), facts(watched), options)

    out = Path('recovered')
    recover_stolen(machines, out)
    stolen = machines[0].read('node.crt')
    before = machines[0].read('ca.crt')
    withdraw('-n')
    assert machines[0].read('ca.crt') == before
    withdraw('-y')
    for machine in machines:
        assert not certificates.is_accepted(stolen, machine.read('ca.crt'))
        # So the next plan restarts the nodes, which ends the thief's connections.
        assert not json.loads(machine.read('installed.json'))['started']
