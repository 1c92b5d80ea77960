"""What `neoctl replace-zeo` keeps of earlier runs, and of the operator's choices."""
from contextlib import closing
from pathlib import Path

import pytest
import ZODB

from ...cluster.monitoring import summary
from ...configuration.conf_syntax import UsageError
from ...protocol.packets import DescribeCluster, SetPolicy
from ...setup import zeo_record
from ...setup.commands.replace_zeo import _copy, settings_to_make
from ...simulation.simulation import Simulation
from ..daemons import Cluster
from ..simulation.clusters import Neoctl

DEFAULTS = {'keep-history': '7d', 'collect-every': '1d'}
ALL = SetPolicy('keep-history', None)
MONTH = SetPolicy('keep-history', 30 * 86400)


@pytest.mark.parametrize('earlier, option, is_given, expected', [
    (None, None, False, DEFAULTS),
    (None, '90d', False, {**DEFAULTS, 'keep-history': '90d'}),
    (ALL, None, False, {'collect-every': '1d'}),
    (ALL, '90d', False, {'collect-every': '1d'}),
    (ALL, '90d', True, {**DEFAULTS, 'keep-history': '90d'}),
    (MONTH, '1d', True, {'collect-every': '1d'}),
    (MONTH, '30d', True, {**DEFAULTS, 'keep-history': '30d'}),
    (MONTH, 'all', False, {**DEFAULTS, 'keep-history': 'all'}),
    (SetPolicy('collect-every', None), None, False, {'keep-history': '7d'})])
def test_defaults_replace_no_choice(earlier: SetPolicy | None, option: str | None, is_given: bool,
                                    expected: dict[str, str]) -> None:
    sim = Simulation(storages=1).start()
    operator = Neoctl(sim)
    if earlier:
        operator.ask(earlier)
    sim.run_for(2)
    sim.kill('M1', 'S1')                # days may pass between the two runs
    sim.restart('M1', 'S1')
    assert sim.run_for(30, sim.running)
    sim.run_for(5)
    policies = summary.policies(operator.ask(DescribeCluster()))
    assert settings_to_make(policies, DEFAULTS, option, is_given) == expected


@pytest.mark.release
def test_commits_after_a_final_copy_are_copied_too(tmp_path: Path) -> None:
    data_fs = str(tmp_path / 'Data.fs')
    record = zeo_record.Record()
    with Cluster(admin=True) as cluster:
        cluster.wait_running()
        (tmp_path / 'neoctl.conf').write_text(
            '[DEFAULT]\ncluster = test\nmasters = %s\n[admin]\nbind = %s\n'
            % (cluster.masters, cluster.admin_port))
        for text in 'before the move', 'ZEO was started again':
            with closing(ZODB.DB(data_fs)) as db:
                with db.transaction() as connection:
                    connection.root.text = text
                last = db.lastTransaction()
            _copy(tmp_path, tmp_path, record, data_fs, ['-s', data_fs])
            with closing(cluster.client(read_only=True)) as storage:
                assert storage.lastTransaction() == last


@pytest.mark.release
def test_a_repetition_after_the_site_has_used_the_cluster(tmp_path: Path) -> None:
    """A new run of cookiecutter makes zope.conf look as it did before the move."""
    data_fs = str(tmp_path / 'Data.fs')
    ZODB.DB(data_fs).close()
    with Cluster(admin=True) as cluster:
        (tmp_path / 'neoctl.conf').write_text(
            '[DEFAULT]\ncluster = test\nmasters = %s\n[admin]\nbind = %s\n'
            % (cluster.masters, cluster.admin_port))
        record = zeo_record.Record()
        _copy(tmp_path, tmp_path, record, data_fs, ['-s', data_fs])
        record.save(tmp_path)
        with ZODB.DB(cluster.client()).transaction() as connection:
            connection.root.edit = 1
        with pytest.raises(UsageError, match='Do not empty the cluster'):
            _copy(tmp_path, tmp_path, zeo_record.read(tmp_path), data_fs, ['-s', data_fs])
        assert zeo_record.read(tmp_path) == record
