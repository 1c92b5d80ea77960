"""What a node says of its own certificate."""
from datetime import datetime, timedelta, timezone
from pathlib import Path

import pytest

from neo.admin.alert_timing import LASTS, OVER, Alerts
from neo.cluster.nodes.roles import NODE, STORAGE
from neo.configuration.certificates import init, issue
from neo.protocol.packets import ConditionChanged, DescribeCluster
from neo.runtime.security.tls import Certificates
from neo.scripts.daemon.certificate_watch import INTERVAL, CertificateWatch
from neo.simulation.simulation import Simulation

from ..simulation.clusters import Neoctl
from ..storage.script import Script


def test_what_was_solved_is_told(tmp_path: Path) -> None:
    now = datetime.now(timezone.utc)
    init(tmp_path, 3650, False, now - timedelta(345))
    issue(tmp_path, 'db1', STORAGE, ['db1.example'], 365, False, now - timedelta(345))
    files = [str(tmp_path / name) for name in ('ca.crt', 'db1.crt', 'db1.key')]
    script = Script()
    master = script.serve()
    CertificateWatch(script.node, Certificates(*files), 'db1.example', lambda level, text: None)
    script.act()
    script.wait(1)
    assert master.take(ConditionChanged).condition == '%s expires on %s: renew it' % (
        files[1], (now + timedelta(20)).strftime('%Y-%m-%d'))
    (tmp_path / 'db1.key').unlink()
    script.wait(INTERVAL)
    assert master.take(ConditionChanged).condition == files[2] + ': No such file or directory'
    issue(tmp_path, 'db1', STORAGE, [], 100, True, now)
    script.wait(INTERVAL)
    assert master.take(ConditionChanged).condition == ''


def test_each_warning_is_a_problem_of_its_own() -> None:
    script = Script()
    master = script.serve()
    CertificateWatch(script.node, None, '', lambda level, text: None, lambda: ['ca', 'cert'])
    script.act()
    script.wait(1)
    packet = master.take(ConditionChanged)
    assert packet.condition == 'ca; cert'
    assert [(problem.kind, problem.text) for problem in packet.problems] == [
        ('certificate', 'ca'), ('certificate', 'cert')]


@pytest.mark.long
@pytest.mark.parametrize('name', ['M1', 'M2', 'A1'])
def test_people_hear_of_masters_and_admins_too(tmp_path: Path, name: str) -> None:
    now = datetime.now(timezone.utc)
    init(tmp_path, 3650, False, now - timedelta(345))
    issue(tmp_path, 'db1', NODE, ['db1.example'], 365, False, now - timedelta(345))
    files = [str(tmp_path / name) for name in ('ca.crt', 'db1.crt', 'db1.key')]
    sim = Simulation(masters=2, clients=0).start()
    neoctl, alerts = Neoctl(sim), Alerts()
    CertificateWatch(sim.world.node(name), Certificates(*files), 'db1.example',
                     lambda level, text: None)

    def told(first: float, seconds: float) -> str:
        found = neoctl.ask(DescribeCluster())
        assert alerts.check(first, found) is None
        alert = alerts.check(first + seconds, found)
        assert alert is not None
        return alert.text
    sim.run_for(3)
    assert 'New: %s on %s: %s expires on ' % (name, name.lower(), files[1]) in told(0, LASTS)
    issue(tmp_path, 'db1', NODE, [], 100, True, now)
    sim.run_for(INTERVAL)
    assert '] OK: resolved: %s on ' % name in told(INTERVAL, OVER)
